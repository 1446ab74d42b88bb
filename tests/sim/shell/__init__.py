"""A small POSIX shell, so that the scripts of kvmha themselves run on simulated nodes."""
