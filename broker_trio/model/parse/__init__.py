"""Reads what people write: addresses, times, sizes, rates, ratios, booleans, lists and files.

Configuration files, the environment, the command line, the playbooks and the Python client all use
these modules, so that one text means the same in each of them.

    addresses   "ns1; ns2:9876"     ("ns1:9876", "ns2:9876")
    times       "5m", "2h ago"      seconds, or milliseconds since 1970
    sizes       "64 MiB"            bytes
    rates       "2k/s", "64MiB/s"   events or bytes a second
    ratios      "70%"               0.7
    quantities  any of these four   a number in the unit of an option, a setting or a variable
    numbers     "9876"              9876
    words       "yes", "a, b"       True, ("a", "b")
    files       a file's name       its bytes, up to a limit
    text_files  bytes of a file     text, if they are UTF-8

Each parser raises `ValueError` for a text that it cannot read, with the value, the reason and an
example; callers put the name of the setting or argument in front.
"""
