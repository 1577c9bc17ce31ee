"""Finds the record of a request: by the key that was sent, and by who sent it."""

from __future__ import annotations

import hmac
import re
from typing import Any, Awaitable, Callable, Dict, Iterator, List, NamedTuple

from .._keys import misnames, nobody, stored_key
from .._log import log, warn_once
from ..errors import Refused
from .messages import KEY, Headers, as_utf8
from .policy import NamespacePolicy

_MAX_FORMER_KEYS = 4
_UUID = re.compile(r"[0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}")
_CREDENTIAL_HEADER = re.compile("authorization|cookie|token|secret|passw|session|credential|api-?key|access-?key", re.IGNORECASE)


class RecordKeyWithCredentialHashes(NamedTuple):
    key: str
    former_keys: List[str]
    members: Dict[str, Any]  #: of the reserve
    hashes: Iterator[str]  #: this caller's credentialHash, then those that other guards, former rules and other spellings gave it
    uuid_spellings: Dict[str, str]  #: the key in another case, by the name of its record under the current rule


def names_of(key_spellings: List[str], identity: str, policy: NamespacePolicy) -> RecordKeyWithCredentialHashes:
    def stored(spelling: str, rule: str) -> str:
        return stored_key(spelling, identity if rule == "function" else "")

    def hashes() -> Iterator[str]:
        """A new key needs only the first."""
        tried = set()
        for spelling in *key_spellings, *other_cases:
            for rule in rules:
                credential_hash = _compute_credential_hash(spelling, identity) if identity and rule != "none" else ""
                if credential_hash not in tried:
                    tried.add(credential_hash)
                    yield credential_hash

    sent, rules = key_spellings[0], (policy.rule, *policy.former_rules)
    other_cases = [other for other in (sent.lower(), sent.upper()) if other != sent] if _UUID.fullmatch(sent) else []
    uuid_spellings = {stored(other, policy.rule): other for other in other_cases}
    key, *former_keys = dict.fromkeys([*(stored(spelling, rule) for spelling in key_spellings for rule in rules), *uuid_spellings,
                                       *(stored(other, rule) for rule in policy.former_rules for other in other_cases)])
    members: Dict[str, Any] = {"callerEpoch": policy.epoch}
    if key != sent and re.fullmatch(r"[\da-fA-F]{8}-[\da-fA-F]{4}-7[\da-fA-F]{3}-[89abAB][\da-fA-F]{3}-[\da-fA-F]{12}", sent):
        members["keyBornMs"] = int(sent[:13].replace("-", ""), 16)  # a UUIDv7 contains the time when it was created
    return RecordKeyWithCredentialHashes(key, former_keys[:_MAX_FORMER_KEYS], members, hashes(), uuid_spellings)


def is_credential(identity: str, headers: Headers) -> bool:
    """Reports whether a caller is named by the credential that it has sent. With the sent key, that could be
    guessed from the stored key."""
    values = (value for name, value in headers if identity in value and _CREDENTIAL_HEADER.search(name))
    return any(identity in (value.strip(), value.partition(" ")[2], *re.findall(r"=([^;]*)", value)) for value in values)


def _compute_credential_hash(sent: str, identity: str) -> str:
    secret = f"onced identity 1\nfunction\n{identity}".encode()
    return "sha256-" + hmac.new(secret, f"0  {sent}".encode(), "sha256").hexdigest()


async def identity_of(who: Callable[[], Awaitable[Any]]) -> str:
    """Returns the text that names the sender of a request."""
    try:
        caller = await who()
        identity = str(caller or "")
        if caller and misnames(caller):
            warn_once("refused: caller returned a %s, whose text does not name one caller: return the id of the verified user, "
                      "such as user.pk, or None", caller.__class__.__name__)
        elif not nobody(identity):
            return identity
    except Exception as e:
        warn_once("refused: it is not known who sent a request: caller raised %s", type(e).__name__)
        log.debug("caller raised", exc_info=True)
    raise Refused("caller_unknown", "it is not known who sent the request; nothing was run")


def sent_keys(lines: List[str], header: str = KEY) -> List[str]:
    """Returns the key that was sent, and after it the other reading of the same bytes.
    Gateways store keys as UTF-8, and this guard as Latin-1 where that is printable."""
    other = as_utf8(lines[0].strip(" \t")) if len(lines) == 1 and not lines[0].isascii() else None
    if other is None:
        return [_parse_key_header(lines, header)]
    try:
        return [_parse_key_header(lines, header), other]
    except Refused:
        # TypeScript may still store it as Latin-1, and trims the byte that ends a letter such as à.
        return [_parse_key_header([other], header), lines[0].strip(" \t\xa0")]


def _parse_key_header(lines: List[str], header: str) -> str:
    """Returns the key from the lines of its header, plain or in quotes. There is no
    fallback: a part of a key, or one of two keys, would be a different key."""
    if not lines:
        raise Refused("idempotency_key_missing", f"the request has no {header} header: send one that names this intent")
    text = lines[0].strip(" \t")
    quoted = re.fullmatch(r'"((?:[ !#-\[\]-~]|\\["\\])*)"', text)
    if quoted:
        text = re.sub(r"\\(.)", r"\1", quoted[1])
    elif "," in text or text.startswith('"') or len(lines) > 1:
        raise Refused("idempotency_key_invalid", f"the {header} header has more than one key, or a broken one: send exactly one")
    if len(lines) > 1 or len(text) > 255 or not text.isprintable():
        raise Refused("idempotency_key_invalid", f"the {header} header has 1 to 255 printable characters, and is there once")
    if not text.strip():
        raise Refused("idempotency_key_missing", f"the {header} header is empty: send a key that names this intent")
    return text
