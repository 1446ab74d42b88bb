"""kvmha disk, pool and image."""
