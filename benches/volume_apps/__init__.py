"""Compares ways to capture the changes of a volume, with real apps. `__main__.py` says how to call it."""
