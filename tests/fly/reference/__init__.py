"""The reference deployment at its full size. `days` lives through ordinary days with it, and `figures` measures it."""
