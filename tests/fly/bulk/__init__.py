"""An HTTP client and a service that hold thousands of exchanges in one event loop, at little cost in CPU time."""
