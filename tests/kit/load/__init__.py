"""An HTTP client that holds thousands of exchanges in one event loop, at little cost in CPU time."""
