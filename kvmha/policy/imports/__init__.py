"""Guests of other hypervisors: what they were, and the firmware and devices that they get."""
