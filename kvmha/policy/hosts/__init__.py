"""One host: the facts that it reports, its memory and its processors."""
