"""Real server processes on this machine, with proxies between them."""
