"""The options of the module rmq_files, which its action reads too."""

ACCESS = {
    "owner": {"type": "str", "default": "root"},
    "group": {"type": "str", "default": "root"},
    "path": {"type": "path", "required": True},
}
LISTED = {"type": "list", "elements": "dict", "default": []}
OPTIONS = {
    "user": {
        "type": "dict",
        "options": {
            "name": {"type": "str", "required": True},
            "home": {"type": "path", "required": True},
        },
    },
    "folders": {
        **LISTED,
        "options": {**ACCESS, "mode": {"type": "str", "default": "0755"}},
    },
    "files": {
        **LISTED,
        "options": {
            **ACCESS,
            "mode": {"type": "str", "default": "0644"},
            "content": {"type": "str", "required": True},
            "validate": {"type": "str", "default": ""},
        },
    },
    "apply": {
        **LISTED,
        "options": {
            "name": {"type": "str", "required": True},
            "files": {"type": "list", "elements": "path", "required": True},
            "run": {"type": "list", "elements": "str", "required": True},
            "hashes": {"type": "dict", "default": {}},
            "holds": {"type": "str", "default": ""},
            "notes": {"type": "path", "default": "/etc/broker-trio/.applied"},
        },
    },
}


def describe_access(wanted):
    """Owner, group and mode that are wanted, as a line."""
    return "%s:%s %04o\n" % (wanted["owner"], wanted["group"], int(wanted["mode"], 8))
