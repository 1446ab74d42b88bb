"""The cluster as plain values: its snapshot, Pacemaker's scores and plans, kvmha's holds, and the commands' claims."""
