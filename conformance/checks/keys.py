"""G3: what the key is."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

from harness.check import check
from harness.cluster import stored_key
from harness.expect import equal, fresh, refused, replays
from harness.trial import Trial


def utf8(text: str) -> str:
    return text.encode().decode("latin-1")


ASCII = {"braces": "{@}", "base64": "@+/==", "a space": "@ 1", "a reserved prefix": "sent:@", "255 characters": "@" + "k" * 235}
#: Read as Latin-1, the bytes of ü are printable, those of € are not, and the last one of à is white space.
UNICODE = {"umlaut": utf8("gebühr-@"), "euro": utf8("€-@"), "Japanese": utf8("注文-@"), "final à": utf8("@-voilà"), "inner à": utf8("à-@"), "Latin-1": "café-@"}


@check("G3", {**ASCII, **UNICODE})
def key(t: Trial, sent: str) -> None:
    first = fresh(t.send(key=sent))
    replays(t.send(key=sent), first)
    t.ran(1)
    if sent.isascii():
        equal("the record", t.service.namespace.record(stored_key(sent.replace("@", t.key))).get("status"), "committed")


@check("G3")
def random_bytes_that_read_as_a_uuidv7(t: Trial) -> None:
    """One in 64 keys of Stripe's Python SDK does."""
    key(t, f"c41f90d2-5be3-7a61-9c04-{t.id[:12]}")


@check("G3", setup="callers")
def creation_time_of_a_hashed_key(t: Trial) -> None:
    next_week = f"{int(time.time() + 7 * 86400) * 1000:012x}"
    refused(t.send(key=f"{next_week[:8]}-{next_week[8:]}-7000-8000-{t.id[:12]}"), 400, "idempotency_key_invalid")
    t.ran(0)
    fresh(t.send(key=f"c41f90d2-5be3-7a61-9c04-{t.id[:12]}"))


@check("G3", {"quotes": ("@", '"@"'), "an escape": ("@\\1", '"@\\\\1"'), "white space": ("@", " @\t"), "a quoted comma": ('"@,1"', '"@,1"')})
def same_key(t: Trial, one: str, other: str) -> None:
    first = fresh(t.send(key=one))
    replays(t.send(key=other), first)
    t.ran(1)


@check("G3", {"case": ("@a", "@A"), "escaping": ("@%41", "@A"), "accents": (utf8("@é"), utf8("@è"))})
def different_keys(t: Trial, *keys: str) -> None:
    firsts = {sent: fresh(t.send(key=sent)) for sent in keys}
    for sent, first in firsts.items():
        replays(t.send(key=sent), first)
    t.ran(2)


@check("G3", {
    "none": ({"key": None}, "missing"),
    "empty": ({"key": ""}, "missing"),
    "a list": ({"key": "@, b"}, "invalid"),
    "two headers": ({"headers": {"idempotency-key": "another-key"}}, "invalid"),
    "an open quote": ({"key": '"@'}, "invalid"),
    "a tab": ({"key": "@\t1"}, "invalid"),
    "256 characters": ({"key": "k" * 256}, "invalid"),
})
def bad_key(t: Trial, request: dict[str, Any], code: str) -> None:
    refused(t.send(**request), 400, "idempotency_key_" + code)
    t.ran(0)


def new_uuid(t: Trial) -> str:
    return f"c41f90d2-5be3-4a61-9c04-{t.id[:12]}"


@check("G3", {
    f"{label}, {setup}": (first, again, setup)
    for label, first, again in (("upper case first", str.upper, str.lower), ("lower case first", str.lower, str.upper))
    for setup in ("plain", "callers")
})
def uuid_in_both_cases(t: Trial, first: Callable[[str], str], again: Callable[[str], str], setup: str) -> None:
    t.setup, uuid = setup, new_uuid(t)
    response = fresh(t.send(key=first(uuid)))
    replays(t.send(key=again(uuid)), response)
    refused(t.send(key=again(uuid), body=b"[2]"), 422, "idempotency_key_conflict")
    t.ran(1)
    caller = "alice" if setup == "callers" else ""
    stored = [t.service.namespace.record(stored_key(spell(uuid), caller)).get("status") for spell in (first, again)]
    equal("the records of the first spelling and of the other", stored, ["committed", None])


@check("G3")
def uuid_in_flight_in_the_other_case(t: Trial) -> None:
    t.hold(key=new_uuid(t))
    refused(t.duplicate(key=new_uuid(t).upper()), 409, "idempotency_in_flight")
    t.ran(1)


@check("G3", {"a word": "order-abc-{}", "a UUID with a prefix": "order-c41f90d2-5be3-4a61-9c04-{}"})
def case_counts_in(t: Trial, pattern: str) -> None:
    sent = pattern.format(t.id[:12])
    fresh(t.send(key=sent))
    fresh(t.send(key=sent.upper()))
