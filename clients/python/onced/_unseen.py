"""Finds the data that a digest or a recorded result leaves out. Two requests that differ only there would
count as the same, so such a request is refused."""

from __future__ import annotations

import base64
import contextlib
import dataclasses
import enum
import functools
import inspect
import sys
import types
import uuid
from collections import UserDict, UserList, deque
from collections.abc import Collection, Iterator, Mapping
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any

from ._unloaded import REMEDY, UnloadedField, format_field_names
from .errors import refused

Field = tuple[type, str]  #: a class, and the name of one of its attributes

_BUILT_IN_TYPES = (str, bytes, int, float, Decimal, dict, list, tuple, set, frozenset)
_DATA_TYPES = (*_BUILT_IN_TYPES, uuid.UUID, enum.Enum, date, time, timedelta)
#: the packages whose objects are the means of work, such as a lock or a connection, and never say what is to be done
_TOOL_PACKAGES = frozenset(("_asyncio", "_thread", "asyncio", "concurrent", "logging", "multiprocessing", "queue", "socket", "sqlite3", "ssl", "threading",
                            "weakref", "aiohttp", "asyncpg", "httpx", "onced", "psycopg", "psycopg2", "sqlalchemy"))


def refuse(operation: str, unseen: set[Field], accepted: Collection[str]) -> None:
    """Raises Refused unless all the fields are accepted."""
    fields = [field for field in unseen if field[1] not in accepted]
    if not fields:
        return
    why = "which is excluded, masked, private or added by a subclass. If it matters, return it from request="
    if any(isinstance(field, UnloadedField) for field in fields):
        why = f"which the model lacks. {REMEDY}"
    raise refused("invalid_request", f"{operation!r} cannot compare all of {format_field_names(fields)}, {why}; retries of earlier calls then get a "
                  f"Conflict. If calls that differ only there are the same work, set unseen_fields={sorted({*accepted, *(name for _, name in fields)})}. "
                  "Nothing was run")


def note_missing_in_request(value: Any, seen: Collection[str], unseen: set[Field]) -> None:
    """Like note_missing, but a private attribute of any class counts, unless it is a tool."""
    kind: type = type(value)
    for name, item in _instance_attributes(value):
        if name in seen or item is None or name.startswith("__") or _is_cached_property(kind, name):
            continue
        if not (name.startswith("_") and _is_tool(item)):
            unseen.add((kind, name))


def note_additions_in_request(value: Any, unseen: set[Field]) -> None:
    """Like note_additions, but also for private data, and for collections that are not built in."""
    kind: type = type(value)
    if kind in _BUILT_IN_TYPES or not isinstance(value, (*_BUILT_IN_TYPES, Mapping, UserList, deque)):
        return
    note_additions(value, unseen)
    if isinstance(value, (dict, enum.Enum)) or kind.__module__.startswith("pydantic") or _is_dataclass_or_model(value):
        return
    for name, item in _instance_attributes(value):
        if isinstance(value, (UserDict, UserList)):
            may_hold_items = name == "data"
        else:  # a mapping may keep its entries, and what it knows of them, anywhere
            may_hold_items = isinstance(value, Mapping) and (name.startswith("_") or name in value or isinstance(item, (dict, list, tuple, set)))
        if not (may_hold_items or name.startswith("__") or _is_cached_property(kind, name)) and _is_stdlib_data_model_or_secret(item):
            unseen.add((kind, name))


def _is_tool(value: Any) -> bool:
    return inspect.isroutine(value) or str(type(value).__module__).partition(".")[0] in _TOOL_PACKAGES


def note_missing(value: Any, seen: Collection[str], unseen: set[Field]) -> None:
    """Notes the attributes of a dataclass or model that are not among those seen."""
    kind: type = type(value)
    for name, item in _instance_attributes(value):
        if name in seen or item is None or name.startswith("__") or _is_cached_property(kind, name):
            continue
        if not name.startswith("_") or _is_stdlib_data_model_or_secret(item):  # a private lock or connection is no part of a request
            unseen.add((kind, name))


def note_additions(value: Any, unseen: set[Field]) -> None:
    """Notes the public data that a subclass adds to a built-in type, such as a currency to a Decimal."""
    if type(value) in _BUILT_IN_TYPES or not isinstance(value, _BUILT_IN_TYPES):
        return
    kind: type = type(value)
    if isinstance(value, enum.Enum) or kind.__module__.startswith("pydantic"):  # their attributes follow from their value
        return
    for name, item in _instance_attributes(value):
        is_entry = isinstance(value, dict) and name in value
        if not (name.startswith("_") or is_entry or _is_cached_property(kind, name)) and _is_stdlib_data_model_or_secret(item):
            unseen.add((kind, name))


def is_lossless_encoding_of_value(value: Any, dumped: Any) -> bool:
    """Reports whether what a model has written for a value is a form that loses nothing of it."""
    if type(value) in (Decimal, uuid.UUID) and str(value) == dumped:  # the usual case, which is much faster
        return True
    if isinstance(value, enum.Enum):
        return bool(dumped == value.name) or is_lossless_encoding_of_value(value.value, dumped)
    with contextlib.suppress(Exception):  # the value has no such form
        return any(form == dumped for form in _lossless_json_encodings(value))
    return False


def _lossless_json_encodings(value: Any) -> Iterator[Any]:
    if isinstance(value, (datetime, date, time)):
        yield value.isoformat().replace("+00:00", "Z")
        yield value.isoformat()
    if not _is_dataclass_or_model(value):  # their text may leave fields out
        yield str(value)
    if isinstance(value, (int, float)):
        yield value
    elif isinstance(value, Decimal):
        yield format(value, "f")
        if Decimal(repr(float(value))) == value:
            yield float(value)
    elif isinstance(value, datetime):
        yield value.timestamp()
    elif isinstance(value, timedelta):
        yield value.total_seconds()
    elif isinstance(value, uuid.UUID):
        yield value.hex
    elif isinstance(value, (str, bytes, bytearray)):
        data = value.encode() if isinstance(value, str) else value
        yield base64.b64encode(data).decode()
        yield base64.urlsafe_b64encode(data).decode()
        yield data.hex()
        yield data.decode()
    if not isinstance(value, (float, Iterator)) and not _is_dataclass_or_model(value):
        yield sys.modules["pydantic_core"].to_jsonable_python(value)


def _instance_attributes(value: Any) -> Iterator[tuple[str, Any]]:
    yield from getattr(value, "__dict__", {}).items()
    kind: type = type(value)
    for name in _slot_names(kind):
        item = getattr(value, name, None)
        if name in ("__pydantic_private__", "__pydantic_extra__"):
            yield from (item or {}).items()
        else:
            yield name, item


@functools.lru_cache(maxsize=1024)
def _slot_names(kind: type) -> list[str]:
    members = (member for base in kind.__mro__ if "__slots__" in vars(base) for member in vars(base).items())
    return [name for name, member in members if isinstance(member, types.MemberDescriptorType) and name != "__pydantic_fields_set__"]


def _is_cached_property(kind: type, name: str) -> bool:
    """Reports whether an attribute is computed from the others."""
    return "cached" in type(getattr(kind, name, None)).__name__.lower()


def _is_dataclass_or_model(value: Any) -> bool:
    return dataclasses.is_dataclass(value) or hasattr(type(value), "__pydantic_fields_set__") or hasattr(type(value), "__fields_set__")


def _is_stdlib_data_model_or_secret(value: Any) -> bool:
    return isinstance(value, _DATA_TYPES) or _is_dataclass_or_model(value) or hasattr(type(value), "get_secret_value")
