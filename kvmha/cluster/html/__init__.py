"""All reports of kvmha in HTML, SVG and JUnit's XML: their templates, and the geometry of their charts.

The page in Cockpit is not here, but in cockpit/ of the checkout.
"""
