"""A second site: what it has pulled, what it asks, and which site has a guest."""
