"""What the library and the server share. Read `codec` first, which decodes untrusted bytes.

`trace` records the core's steps for the trace judge. `net` contains listeners and TLS, `logs` and `escapes` write the
diagnostic log, and `steps` divides long work so that the event loop stays responsive.
"""
