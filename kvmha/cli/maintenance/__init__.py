"""The verbs that move guests, update nodes, and switch the cluster off and on."""
