"""A folder for each foreign program: how it is called, and how its answer is parsed.

No other folder knows a program's options or output. A tool decides nothing, and knows no other tool.
"""
