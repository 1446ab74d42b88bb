"""The protocol between Pacemaker and an agent: environment, exit codes, metadata, exit reasons and state files.

What an agent does with its resource is in ``resources``. A monitor loads most of this folder, so keep it light.
"""
