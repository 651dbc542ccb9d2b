"""The services of the API, except Watch, independent of the wire protocol."""
