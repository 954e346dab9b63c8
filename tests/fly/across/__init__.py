"""The rows of `across_regions.py`, and the cluster and the service that they share."""
