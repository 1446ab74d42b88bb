"""What each node keeps in order by itself: its reports, cut networks, dead moves, and Pacemaker's history."""
