"""Names the common causes for which a parser refuses a line, such as text pasted from a page."""


def pasting_mistake(line: str) -> str:
    """Return advice if the line has an artefact of pasting, such as curly quotes; else ""."""
    if "```" in line:
        return "it has the ``` of a Markdown block; delete those lines"
    if any(quote in line for quote in "“”„‘’«»"):
        return 'it has typographic quotes; type plain ones: "'
    if "\N{NO-BREAK SPACE}" in line:
        return "it has a no-break space; type a plain one"
    return ""


def yaml_mistake(text: str, index: int) -> str:
    """The cause of a YAML parser's error in the line with this index, if it is a common one."""
    # The parser may notice a mistake only in the line after it.
    lines = text.split("\n")[: index + 1]
    if cause := pasting_mistake("\n".join(lines[-2:])):
        return cause
    if any(line.lstrip().startswith("//") for line in lines):
        return "it has a // comment; delete that"
    if lines[-1].lstrip(" ").startswith("\t"):
        return "it is indented with a tab; use spaces"
    if lines[-1].startswith("---"):
        return "a second document begins there; give each a file of its own"
    return ""
