"""What the library and the server share. Read `codec` first, which decodes untrusted bytes.

`trace_encoding` records the core's steps for the trace judge. `net` contains listeners and TLS, `json_logging` and
`escapes` write the diagnostic log, and `time_slicing` divides long work so that the event loop stays responsive.
"""
