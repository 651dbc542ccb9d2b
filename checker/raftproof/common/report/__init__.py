"""The output formats that the reports of all uses share."""
