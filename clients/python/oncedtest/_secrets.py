"""Recognises the results that a real cluster redacts (docs/reference/semantics.md, "Redaction")."""

from __future__ import annotations

import re

_SECRET_FIELD_NAMES = frozenset(("password", "passwd", "secret", "clientsecret", "apikey", "accesstoken", "refreshtoken", "privatekey", "authorization",
                                 "cookie", "mnemonic", "seed"))
_SECRET_PATTERN = re.compile(r"-----BEGIN [A-Z0-9 ]*PRIVATE KEY|(?<![A-Za-z0-9])(eyJ[\w-]*\.[\w-]+\.|gh[a-z]_[A-Za-z0-9]{16}|sk_(live|test)_[A-Za-z0-9]"
                             r"|(AKIA[A-Z0-9]{16}|S[A-Z2-7]{55})(?![A-Za-z0-9]))")


def json_contains_secret(value: object) -> bool:
    """Reports whether a JSON value has a field with the name of a secret, or a text in the shape of one."""
    if isinstance(value, dict):
        return any(re.sub("[_-]", "", name).lower() in _SECRET_FIELD_NAMES or json_contains_secret(item)
                   for name, item in value.items() if item not in (None, ""))
    if isinstance(value, list):
        return any(map(json_contains_secret, value))
    return isinstance(value, str) and _SECRET_PATTERN.search(value) is not None
