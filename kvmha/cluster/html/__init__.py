"""What all HTML reports of kvmha share: the frame, the style, and charts.

The page in Cockpit is not here, but in cockpit/ of the checkout.
"""
