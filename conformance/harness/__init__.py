"""What the checks are made of: requests, services, the cluster, and the count of runs."""
