"""kvmha backup and snapshot."""
