"""The verbs that predict and prove a failover."""
