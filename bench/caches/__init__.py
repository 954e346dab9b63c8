"""The parts of `cache.py`. `rows` is the table of measurements, which are in `responses`, `purges` and `downloads`."""
