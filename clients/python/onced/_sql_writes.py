"""Tells the SQL statements that may write from those that only read."""

import re

_IGNORED_SQL_PARTS = re.compile(r"""--[^\n]*|/\*.*?\*/|'[^']*'|"[^"]*"|`[^`]*`|%\(\w+\)s|\bfor\s+(?:no\s+key\s+)?update\b""", re.S)
_READ_KEYWORDS = frozenset(("select", "with", "values", "table", "show", "explain", "describe", "declare", "fetch", "close",
                            "set", "reset", "pragma", "begin", "start", "savepoint", "release", "rollback", "commit"))
_WRITE_KEYWORDS = frozenset(("into", "update", "delete"))


def sql_may_write(sql: str) -> bool:
    """Judges statements by their keywords, so it does not see a function that writes."""
    for statement in _IGNORED_SQL_PARTS.sub(" ", sql.lower()).split(";"):
        words = re.findall(r"\w+", statement)
        if words and (words[0] not in _READ_KEYWORDS or not _WRITE_KEYWORDS.isdisjoint(words)):
            return True
    return False
