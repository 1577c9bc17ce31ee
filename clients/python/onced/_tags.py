"""The tags for values that JSON has no form for. clients/vectors/values.json lists them for
all languages."""

from __future__ import annotations

import base64
import contextlib
import ipaddress
from collections import Counter, OrderedDict, deque
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from fractions import Fraction
from pathlib import Path, PurePath, PurePosixPath, PureWindowsPath
from typing import Any, Callable, Dict, Optional
from uuid import UUID
from zoneinfo import ZoneInfo

from ._long_numbers import LongNumber

MARK = "$onced"

#: for each type, the classes that "as" may name; "" is the usual one
_CLASSES_BY_TAG: Dict[str, Dict[str, Any]] = {
    "map": {"": dict, "OrderedDict": OrderedDict, "Counter": Counter},
    "set": {"": set, "frozenset": frozenset},
    "list": {"": list, "tuple": tuple, "deque": deque},
    "bytes": {"": bytes, "bytearray": bytearray, "memoryview": memoryview},
    "path": {"": Path, "PurePosixPath": PurePosixPath, "PureWindowsPath": PureWindowsPath},
    "ip": {"": ipaddress.ip_address, "network": ipaddress.ip_network, "interface": ipaddress.ip_interface},
}
_TEXT_PARSERS: Dict[str, Callable[[str], Any]] = {
    "bigint": int, "decimal": Decimal, "fraction": Fraction, "uuid": UUID, "date": date.fromisoformat, "time": time.fromisoformat,
    "number": {text: float(text) for text in ("NaN", "Infinity", "-Infinity")}.__getitem__,
    "duration": lambda text: timedelta(microseconds=int(Fraction(text) * 10**6)),
}


def encode_spaced_base64(data: bytes) -> str:
    """Encodes bytes as text that does not look like a secret, so that redaction does not
    change it."""
    return base64.b64encode(data, wrapcol=12).replace(b"\n", b" ").decode()


def decode_spaced_base64(text: str) -> bytes:
    return base64.b64decode(text.replace(" ", ""), validate=True)


def tag(kind: str, value: Any, of: Any = None) -> Dict[str, Any]:
    """Returns a tag. It names the class of ``of`` if that is not the usual one."""
    for name, cls in _CLASSES_BY_TAG[kind].items() if of is not None else ():
        if isinstance(of, cls) and name and not isinstance(of, Path):
            return {MARK: kind, "value": value, "as": name}
    return {MARK: kind, "value": value}


def entry(key: Any, value: Any) -> Any:
    """Returns an entry of a map. Redaction looks at the names of members."""
    return {key: value} if isinstance(key, str) else [key, value]


def scalar(value: Any) -> Optional[Dict[str, Any]]:
    """Returns the tag of a value that contains no others, or None."""
    if isinstance(value, (bytes, bytearray, memoryview)):
        return tag("bytes", encode_spaced_base64(bytes(value)), value)

    if isinstance(value, Decimal):
        return tag("decimal", str(value))
    if isinstance(value, Fraction):
        return tag("fraction", f"{value.numerator}/{value.denominator}")
    if isinstance(value, complex):
        return tag("complex", [value.real, value.imag])
    if isinstance(value, range):
        return tag("range", [value.start, value.stop, value.step])

    if isinstance(value, datetime):
        zone = {"zone": value.tzinfo.key} if isinstance(value.tzinfo, ZoneInfo) and value.tzinfo.key else {}
        return {**tag("datetime", value.isoformat()), **zone}
    if isinstance(value, (date, time)):
        return tag("date" if isinstance(value, date) else "time", value.isoformat())
    if isinstance(value, timedelta):
        whole, part = divmod(abs(value // timedelta(microseconds=1)), 10**6)
        return tag("duration", f"{'-' if value.days < 0 else ''}{whole}.{part:06}")

    if isinstance(value, UUID):
        return tag("uuid", str(value))
    if isinstance(value, PurePath):
        return tag("path", str(value), value)

    if isinstance(value, (ipaddress.IPv4Network, ipaddress.IPv6Network)):
        return {**tag("ip", str(value)), "as": "network"}
    if isinstance(value, (ipaddress.IPv4Interface, ipaddress.IPv6Interface)):
        return {**tag("ip", str(value)), "as": "interface"}
    if isinstance(value, (ipaddress.IPv4Address, ipaddress.IPv6Address)):
        return tag("ip", str(value))
    return None


def decode_type_tags(value: Any) -> Any:
    """Returns what recorded JSON stands for. A tag that cannot be read stays as it is."""
    if isinstance(value, list):
        return [decode_type_tags(item) for item in value]
    if not isinstance(value, dict):
        return value.exact() if type(value) is LongNumber else value
    if MARK not in value:
        return {name: decode_type_tags(item) for name, item in value.items()}
    try:
        return _decode_tagged_value(value) if value.keys() <= {MARK, "value", "as", "zone"} else value
    except (ValueError, TypeError, LookupError, ArithmeticError):
        return value


def _decode_tagged_value(tagged: Dict[str, Any]) -> Any:
    kind, value = tagged[MARK], tagged["value"]
    classes = _CLASSES_BY_TAG.get(kind, {})
    cls: Any = classes.get(tagged.get("as", ""), classes.get(""))
    if kind == "object" and isinstance(value, dict):
        return {name: decode_type_tags(item) for name, item in value.items()}
    if isinstance(value, str) and value != "[REDACTED]":
        if kind == "datetime":
            return _parse_datetime(value, tagged.get("zone"))
        if kind == "bytes":
            return cls(decode_spaced_base64(value))
        return cls(value) if kind in ("path", "ip") else _TEXT_PARSERS[kind](value)
    if isinstance(value, list):
        if kind in ("complex", "range"):
            return (complex if kind == "complex" else range)(*value)
        if kind in ("map", "set", "list"):
            container = cls(dict(map(_decode_tagged_map_entry, value)) if kind == "map" else decode_type_tags(value))
            if len(container) == len(value):  # otherwise items that differed have become one
                return container
    return tagged


def _decode_tagged_map_entry(written: Any) -> Any:
    if isinstance(written, dict):
        (name, value), = written.items()
        return name, decode_type_tags(value)
    if not isinstance(written, list):
        raise TypeError("no entry of a map")
    return decode_type_tags(written)


def _parse_datetime(text: str, zone: Optional[str]) -> datetime:
    moment = datetime.fromisoformat(text)
    for fold in (0, 1) if zone else ():
        with contextlib.suppress(LookupError, ValueError, OSError):  # without the zone, the offset says when it was
            local = moment.replace(tzinfo=ZoneInfo(str(zone)), fold=fold)
            if local.utcoffset() == moment.utcoffset():
                return local
    return moment
