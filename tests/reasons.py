"""Shortens the lists that say why a test or a benchmark leaves out a command."""


def give_reason(reason: str, subjects: str) -> dict[str, str]:
    """Map each of the subjects, which commas separate, to the reason."""
    return dict.fromkeys((" ".join(one.split()) for one in subjects.split(",")), reason)
