"""The seeds with which ./dev soak has found a fault, by the cluster of the walk. test_walk.py repeats them."""

ON_NFS = (
    237710442,
    262292702,
    315821219,
    475489818,
    475489822,
    716089043,
    959919203,
)

ON_THE_PAIR = (
    112116750,
    800386199,
    959919191,
    959919200,
)

ON_TWO_SITES = (
    22684711,
    237710434,
    237710441,
    439748822,
    439748855,
    623611385,
    623611458,
    687507375,
    807623916,
    905041254,
)
