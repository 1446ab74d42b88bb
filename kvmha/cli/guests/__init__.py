"""kvmha guest and export."""
