"""kvmha metrics: the exporter for Prometheus.

``table`` names each metric; a collector for each family gives the values.
"""
