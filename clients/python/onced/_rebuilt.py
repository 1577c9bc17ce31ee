"""Compares the models and dataclasses of a result with those that ``returns`` builds from its record.

Building runs validators and __post_init__ a second time, and knows only the declared classes."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from datetime import date, datetime
from decimal import Decimal
from typing import Any
from uuid import UUID

from . import _models, _unseen
from ._returns import fields_of, is_record

_SCALARS = frozenset((str, int, bool, type(None), float, bytes, Decimal, date, datetime, UUID))


def note_changes(value: Any, rebuilt: Any, data: Any, losses: set[str], own: bool = False) -> bool:
    """Adds to losses what the records in rebuilt have lost, and reports whether any other part is
    neither what value has nor what data says. own: value is inside a record of the class that was built."""
    kind = type(value)
    if kind in _SCALARS and kind is type(rebuilt) and value == rebuilt or isinstance(value, Iterator):
        return False
    if own:
        losses.update(f"{kind.__name__}.{name} would be missing: return it as a declared field" for name in _undeclared(value) - _undeclared(rebuilt))
    if is_record(type(rebuilt)):
        _note_changed_fields(value, rebuilt, data, losses, own)
        return False

    if isinstance(value, Mapping) and isinstance(rebuilt, Mapping) and isinstance(data, dict) and len(value) == len(rebuilt) == len(data):
        parts = [(item, rebuilt.get(key, built), data.get(key, stored)) for (key, item), built, stored in zip(value.items(), rebuilt.values(), data.values())]
    elif all(isinstance(items, (list, tuple)) and len(items) == len(value) for items in (value, rebuilt, data)):
        parts = list(zip(value, rebuilt, data))
    else:
        with contextlib.suppress(TypeError, ValueError):  # the comparison of arrays has no truth value
            if value == rebuilt or rebuilt == data:
                return False
        return repr(value) != repr(rebuilt) and not _unseen.is_lossless_encoding_of_value(rebuilt, data)
    return sum(note_changes(item, built, stored, losses, own) for item, built, stored in parts) > 0


def _note_changed_fields(value: Any, rebuilt: Any, data: Any, losses: set[str], own: bool) -> None:
    kind, declared = type(value), type(rebuilt)
    fields, built = fields_of(value) if is_record(kind) else value, fields_of(rebuilt)
    if own and is_record(kind) and kind is not declared:
        shown = value.model_dump() if hasattr(value, "model_dump") else fields
        if not isinstance(value, declared):
            losses.add(f"a {kind.__name__} would come back as a {declared.__name__}: give them a field that tells them apart")
        losses.update(f"{kind.__name__}.{name} would be missing: declare the field as {kind.__name__}"
                      for name in fields.keys() - built.keys() if name in shown and fields[name] is not None)

    own = isinstance(value, declared)
    root = _models.root_name(declared)
    if root:
        fields, data = fields if own else {root: value}, {root: data}
    if not (isinstance(fields, Mapping) and isinstance(data, dict)):
        return
    for name, item in built.items():
        key = name if name in data else getattr(getattr(kind, "model_fields", {}).get(name), "serialization_alias", None)
        if name in fields and key in data and note_changes(fields[name], item, data[key], losses, own) and own:
            dumped = _models.dump(rebuilt) if _models.is_model(rebuilt) else {}
            if (dumped if root else dumped.get(key, ...)) != data[key]:  # otherwise a serializer has converted it
                losses.add(f"{kind.__name__}.{name} would change when it is built again: let validators and __post_init__ keep a finished value")


def _undeclared(value: Any) -> set[str]:
    found: set[_unseen.Field] = set()
    _unseen.note_additions(value, found)
    if is_record(type(value)) and not _models.is_model(value):
        _unseen.note_missing(value, fields_of(value), found)
    return {name for _, name in found}
