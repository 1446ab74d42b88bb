"""The templates that ship in cluster-templates/."""

from pathlib import Path

TEMPLATES = sorted(path.parent.name for path in Path(__file__).parents[1].glob("cluster-templates/*/cluster.yaml"))
