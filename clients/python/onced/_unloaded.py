"""Finds the declared fields that a model lacks. A row of SQLModel lacks all of them after commit(), and its JSON is {}.

They are not loaded here. That would begin a transaction in the program's session, in which tx could not run, and the
work would get values that were read before its key was claimed."""

from __future__ import annotations

import dataclasses
from collections import UserList, deque
from collections.abc import Collection, Iterable, Mapping, ValuesView
from types import SimpleNamespace
from typing import Any, NamedTuple

from ._log import warn_once

_SCALARS = frozenset((str, int, bool, float, type(None)))
REMEDY = "A row of SQLModel lacks its fields after commit(): call session.refresh(row) first, or use expire_on_commit=False"


class UnloadedField(NamedTuple):
    """A declared field without a value."""

    kind: type
    name: str


def find(value: Any) -> set[UnloadedField]:
    """Returns what the models in a value lack, at any depth."""
    return {field for part in parts_of(value) for field in fields_lacking_in(part)}


def fields_lacking_in(value: Any) -> list[UnloadedField]:
    """Returns what a model itself lacks."""
    return [UnloadedField(type(value), name) for name in _declared_fields(value) if name not in vars(value)]


def parts_of(value: Any) -> list[Any]:
    """Returns a value and all that it contains, except for the scalars of JSON. It loads no field."""
    visited: dict[int, Any] = {}  # it holds the values, so that no id is used again
    waiting = [value]
    while waiting:
        item = waiting.pop()
        if type(item) in _SCALARS or id(item) in visited:
            continue
        visited[id(item)] = item
        waiting.extend(_children_of(item))
    return list(visited.values())


def _declared_fields(value: Any) -> dict[str, Any]:
    kind = type(value)
    declared = getattr(kind, "model_fields", None) if hasattr(kind, "model_dump_json") else getattr(kind, "__fields__", None)
    return declared if isinstance(declared, dict) and hasattr(value, "__dict__") else {}


def _children_of(value: Any) -> Iterable[Any]:
    kind, declared = type(value), _declared_fields(value)
    if declared or hasattr(kind, "model_dump_json"):
        extra = getattr(value, "__pydantic_extra__", None) or {}
        return [*(item for name, item in vars(value).items() if name in declared), *extra.values()]
    if isinstance(value, Mapping):
        return [*value, *value.values()]
    if isinstance(value, (list, tuple, deque, set, frozenset, UserList, ValuesView)):
        return value
    if isinstance(value, SimpleNamespace):
        return vars(value).values()
    if dataclasses.is_dataclass(kind):
        return [getattr(value, field.name, None) for field in dataclasses.fields(kind)]
    return ()


def warn_of_unloaded_result_fields(operation: str, fields: Collection[UnloadedField]) -> None:
    if fields:
        warn_once("the result of %r is recorded without %s, which its model lacks", operation, format_field_names(fields))


def format_field_names(fields: Iterable[tuple[type, str]]) -> str:
    return ", ".join(sorted(f"{kind.__name__}.{name}" for kind, name in fields))
