"""What the library and the server share. Read `codec` first, which decodes untrusted bytes.

`net` contains listeners and TLS, `json_logging` writes the diagnostic log, and `time_slicing` divides long work so that
the event loop stays responsive.
"""
