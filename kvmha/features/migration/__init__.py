"""Migrate guests, and drain nodes: everything about it but arguments and printing, which are in kvmha.cli.

context = MigrationContext(host)
guest = GuestResource(context, "web1")
plan = plan_migration(context, guest, "n2")
result = run_migration(context, guest, plan, Reporter())
"""
