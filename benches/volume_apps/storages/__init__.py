"""Where an app's volumes are. Each storage is a context manager that begins with a copy of the prepared data."""
