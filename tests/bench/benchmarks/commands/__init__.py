"""Times the commands and the console's pages.

Each `Case` is one command line or URL, with the output that shows that it has done its work.

    cases.py      the cases              left_out.py   what has no case, and why
    filling.py    the cluster's data     timing.py     runs one case, and checks its output
    sizes.py      the benchmark `commands`: all cases at two sizes
    release.py    the benchmark `commands-release`: some cases beside the previous release
"""
