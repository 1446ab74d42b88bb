"""The verbs that set up, check and change a cluster and its hosts."""
