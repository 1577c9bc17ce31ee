"""How the paths and methods of a guard are written. A slip in one would leave requests unguarded, so it is refused."""

from __future__ import annotations

import difflib
import re
import unicodedata
from collections.abc import Iterable
from urllib.parse import unquote

CHANGING = ("POST", "PUT", "PATCH", "DELETE")
PLACEHOLDER = re.compile(r"(\{[^/]+?\}+|<[^/>]+>|(?<=/)\[\[\.\.\.[^/\[\]]+\]\]$|\[[^/\[\]]+\]|(?<=/):\w+|\*)")
_LITERAL = "literal:"  # before a method that is meant as it is written
#: those of IANA's registry, and PURGE
_KNOWN_METHODS = """ACL BASELINE-CONTROL BIND CHECKIN CHECKOUT CONNECT COPY DELETE GET HEAD LABEL LINK LOCK MERGE MKACTIVITY MKCALENDAR
    MKCOL MKREDIRECTREF MKWORKSPACE MOVE OPTIONS ORDERPATCH PATCH POST PRI PROPFIND PROPPATCH PURGE PUT QUERY REBIND REPORT
    SEARCH TRACE UNBIND UNCHECKOUT UNLINK UNLOCK UPDATE UPDATEREDIRECTREF VERSION-CONTROL""".split()
#: what the text between placeholders must not have, each with its remedy
_PATH_SLIPS = (
    (r"^\w+://", "write only the path, without the scheme and the host"),
    (r",\s*/|\s/", "write each path in an entry of its own"),
    (r"[\^|\\]|\$\Z|\(\?|/\.[*+]", "a path is a prefix, and no regular expression: write a placeholder as {id}, and each form in an entry of its own"),
    (r"[?#]", "a path has no query and no optional part: end it before that"),
    (r"[][{}<>]", "its bracket belongs to no placeholder: write one as {id}"),
)


def check_path(setting: str, path: str) -> None:
    if not isinstance(path, str):
        raise TypeError(f'{setting}: {path!r} is no text such as "/payments/"')
    if remedy := _remedy_for_path(path):
        raise ValueError(f"{setting}: {path!r} seems misspelt, and would leave requests unguarded: {remedy}. "
                         "If a character is meant, write it as in a URL, such as %20 for a space")


def _remedy_for_path(path: str) -> str | None:
    if "${" in path:
        return "${...} is not replaced: write the variable's value, or for a placeholder, {id} without the $"
    visible = "".join(c for c in path if unicodedata.category(c) != "Cf" or c in "\u200c\u200d")  # some scripts need the joiners
    trimmed = "/".join(segment.strip() for segment in visible.split("/"))
    if trimmed != path and not re.search(r"\S\s+/", path.strip()):
        return f"write {trimmed!r}"
    text = PLACEHOLDER.sub(lambda found: "*" if found[0] == "*" else "_", path)
    return next((remedy for slip, remedy in _PATH_SLIPS if re.search(slip, text)), None)


def parse_methods(methods: Iterable[str]) -> set[str]:
    """Returns the guarded methods in upper case."""
    entries = [str(method).strip().upper() for method in (re.split("[ ,]+", methods) if isinstance(methods, str) else methods)]
    if entries and not any(entries):
        raise ValueError("methods: the names are empty, so nothing would be guarded: leave the setting out, or write POST, PUT, PATCH or DELETE")
    for method in entries:
        if method not in (*_KNOWN_METHODS, "*", "ALL", "") and not method.startswith(_LITERAL.upper()):
            meant = next(iter(difflib.get_close_matches(method, CHANGING, 1)), "POST, PUT, PATCH or DELETE")
            remedy = "each method in an entry of its own" if re.search("[ ,|]", method) else meant
            raise ValueError(f"methods: {method!r} is no method of HTTP: write {remedy}. If your service has such a method, write {_LITERAL + method!r}")
    named = {method.removeprefix(_LITERAL.upper()) for method in entries}
    return named.union(CHANGING) if named & {"*", "ALL"} else named


def may_overlap(path: str, other: str) -> bool:
    """Reports whether a request can be below both prefixes. Either may lack the prefix at which the application is mounted."""
    def may_be_same(segment: str, another: str) -> bool:
        return bool(PLACEHOLDER.search(segment) or PLACEHOLDER.search(another)) or segment.startswith(another) or another.startswith(segment)

    first, second = (unquote(text).lower().strip("/").split("/") for text in (path, other))
    return any(all(may_be_same(*pair) for pair in zip(mounted[skipped:], unmounted, strict=False))
               for mounted, unmounted in ((first, second), (second, first)) for skipped in range(len(mounted)))
