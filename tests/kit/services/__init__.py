"""The servers behind the gateway: `threaded` for any logic, `bulk` for many open responses, `nginx` for high rates."""
