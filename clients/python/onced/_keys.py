"""The names of keys and of callers."""

from __future__ import annotations

import hashlib
import re
import uuid
from collections.abc import Callable, Iterable
from typing import Any

from .errors import refused

#: what objects print if their text does not say which one they are: an address, a model that
#: is not saved, or a masked secret
_NON_IDENTIFYING_TEXT = re.compile(r" at 0x[0-9a-fA-F]+[>;,]|\[object \w+\]|\w object \(None\)|\((?:transient|pending) \d+\)>|(?<!\*)\*{10}(?![*\w@])")

#: what an f-string makes of a missing value, as a whole part of a key
_MISSING_PART = re.compile(r"(?<![^:/|])(?:None|nan|NaN)(?![^:/|])|[-_.#]None$")

_VALID_KEY = re.compile(r"[A-Za-z0-9._:-]{8,256}")

INVALID = "a key has 8 to 256 letters, digits and . _ : -; onced.stored_key(text) makes one of any text"


def valid(key: str) -> bool:
    """Reports whether the API takes a key as it is."""
    return bool(_VALID_KEY.fullmatch(key))


def part(*texts: str) -> bytes:
    """Joins texts, each with its length, so that different lists never have the same bytes."""
    return b"".join(len(text.encode()).to_bytes(8, "big") + text.encode() for text in texts)


def stored_key(sent: str, caller: str = "") -> str:
    """Returns the key of the record if the client's own key is not valid in the API, or
    belongs to one of several callers."""
    if not caller and valid(sent) and not re.match("sent:|caller:|trade:", sent):
        return sent
    texts = (sent, caller) if caller else (sent,)
    return ("caller:" if caller else "sent:") + hashlib.sha256(b"onced stored key 1\n" + part(*texts)).hexdigest()


class Digested(str):
    """A stored key that still knows the key that it was made of."""

    sent: str

    def __new__(cls, sent: str, caller: str = "") -> Digested:
        key = super().__new__(cls, stored_key(sent, caller))
        key.sent = sent
        return key


class Respelled(str):
    """A key that an earlier version of Python formed differently from the same arguments."""

    current: str  #: the key itself, which may be Digested
    former: list[str]

    def __new__(cls, key: str, former: Iterable[str] = ()) -> Respelled:
        self = super().__new__(cls, key)
        self.current, self.former = key, list(former)
        return self


def convert_spellings(key: Any, convert: Callable[[Any], Any]) -> Any:
    """Converts a key, and its former spellings if it has any."""
    return Respelled(convert(key.current), map(convert, key.former)) if isinstance(key, Respelled) else convert(key)


def nobody(identity: str) -> bool:
    """Reports whether an identity is a typical value for "not signed in"."""
    return identity.strip(" -0").lower() in ("", "null", "(null)", "nil", "none", "undefined")


def misnames(caller: Any) -> bool:
    """Reports whether the text of a caller is shared by many, or changes between requests."""
    anonymous = getattr(caller, "is_anonymous", None) is True or getattr(caller, "is_authenticated", None) is False
    return anonymous or str(caller) == "AnonymousUser" or bool(_NON_IDENTIFYING_TEXT.search(str(caller)))


def validate_and_stringify_key(key: Any) -> Any:
    """Returns the text of a key that was formed from arguments, if a retry will form the same."""
    if type(key) is str and valid(key):
        return key
    if isinstance(key, (int, uuid.UUID)) and not isinstance(key, bool):
        return str(key)
    if key is not None and (not isinstance(key, str) or _NON_IDENTIFYING_TEXT.search(key)):
        raise refused("idempotency_key_invalid", f"the key {key!r} is formed from an object, whose text does not identify it: use its id")
    return key


def refuse_missing_part[K](key: K) -> K:
    """Returns a key that the program has formed, unless a part of it is the text of a missing value."""
    if isinstance(key, str) and ("None" in key or "nan" in key or "NaN" in key) and _MISSING_PART.search(key):
        raise refused("idempotency_key_invalid", f"a part of the key {key!r} is None or NaN, so all calls that lack that value would share the key")
    return key


def hash_key_if_invalid(key: Any) -> Any:
    """Returns the stored key for one that was formed from arguments. A key that lacks a part
    is left for the cluster to refuse."""
    if not key or valid(key) or not key.isprintable() or re.fullmatch(r"([\w.-]*:)? *(None)?", key):
        return key
    return Digested(key)
