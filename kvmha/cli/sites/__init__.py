"""kvmha site."""
