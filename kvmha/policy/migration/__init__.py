"""Moving guests: drains, balancing, the path and devices of a migration, and its effect on the guest.

The three modules that users import lie one level up: migration_preflight, _prediction and _convergence.
"""
