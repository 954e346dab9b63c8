"""The rows of `across_regions.py`, and the clusters, clients and service that they share."""
