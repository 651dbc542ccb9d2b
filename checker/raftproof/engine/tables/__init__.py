"""The model as tables of numbers, which all compiled searches share."""
