"""Compares a result with the data that its record would give a retry, and finds the content that the data lacks.

Another type is no loss, and neither is what a model's own serializer excludes. A mask in place of a secret is one.
"""

from __future__ import annotations

import dataclasses
import enum
import math
from collections import UserList
from collections.abc import Iterable, Mapping, Set
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from types import SimpleNamespace
from typing import Any
from uuid import UUID

from . import _models, _unloaded, _unseen, canonical
from ._tags import MARK, scalar

_STORED_EXACTLY = frozenset((str, int, bool, type(None), bytes, date, datetime, UUID))
_MASK = "**********"
_NO_ATTRIBUTE = object()


class Comparison:
    """The comparison of one result.

    original: the first caller gets the result itself, and not the data.
    converted: both callers build their own type from the data.
    """

    def __init__(self, original: bool, converted: bool) -> None:
        self._original, self._needs_exact_numbers = original and not converted, original or converted
        self._converted = converted
        self._path: list[tuple[Any, str]] = []  # the fields around the part that is being compared
        self.losses: set[str] = set()  #: why the data cannot stand for the result
        self.unset_fields: set[_unloaded.UnloadedField] = set()  #: declared fields that the result itself lacks
        self.corrected = False  #: a number was put back, so the data must be encoded again

    def restore(self, value: Any, data: Any, in_model: bool = False) -> Any:
        """Returns data, with the parts of value in the places where data has lost them."""
        kind = type(value)
        if kind in _STORED_EXACTLY:
            return data
        if kind is dict or kind is list:
            return self._restore_items(value, data, in_model)
        if kind is float or kind is Decimal:
            return self._restore_number(value, data) if in_model else data
        if isinstance(value, enum.Enum):
            return data
        if _models.is_secret(value):
            return value if self._is_masked(value, [data]) else data
        if _models.is_model(value):
            return self._restore_model(value, data, in_model)
        if self._has_repeated_names(value):
            return value

        first_caller_has_it = not in_model and (self._original or value is data)
        if first_caller_has_it:
            self._note_attributes(value)
        elif self._has_own_attributes(value):
            return value
        if dataclasses.is_dataclass(kind):
            return self._restore_fields(value, data, {}, in_model)
        if isinstance(value, SimpleNamespace):
            value = vars(value)
        if isinstance(value, (Mapping, Set, *canonical.SEQUENCES)):
            return self._restore_items(value, data, in_model)
        if first_caller_has_it and _is_rounded(value, data):
            self.losses.add(f"a {kind.__name__} would come back with another value: convert it to text")
        return data

    def _restore_number(self, value: float | Decimal, data: Any) -> Any:
        """pydantic writes null for a float that is not finite, and its version 1 writes a Decimal as a float."""
        if isinstance(value, float):
            lost = data is None and not math.isfinite(value)
        else:
            lost = type(data) is float and value.is_finite() and float(value) == data and Decimal(repr(data)) != value
        if lost and (self._needs_exact_numbers or isinstance(value, float) and not self._is_written_by_author()):
            self.corrected = True
            return value
        return data

    def _restore_model(self, model: Any, data: Any, in_model: bool) -> Any:
        kind = type(model)
        if self._is_expired_row(model):
            return model
        if root := _models.root_name(kind):
            return self._restore_fields(model, {root: data}, {}, True)[root]

        fields = getattr(kind, "model_fields", {})
        if self._original and in_model and isinstance(data, dict) and not fields.keys() <= data.keys():
            # A field whose type is a base class has only the fields of that class.
            self._note_lacking((kind, name) for name in model.model_dump() if name not in data)
        return self._restore_fields(model, data, fields, True)

    def _restore_fields(self, value: Any, data: Any, declared: Mapping[str, Any], in_model: bool) -> Any:
        if not isinstance(data, dict):
            return self._restore_whole(value, data)
        aliases = {} if data.keys() <= declared.keys() else {field.serialization_alias: name for name, field in declared.items() if name not in data}
        restored, unmatched = data.copy(), False
        for name, item in data.items():
            attribute = getattr(value, str(aliases.get(name, name)), _NO_ATTRIBUTE)
            if attribute is _NO_ATTRIBUTE:  # a serializer has added or renamed it
                unmatched = True
            elif type(attribute) not in _STORED_EXACTLY:
                self._path.append((value, str(aliases.get(name, name))))
                restored[name] = self.restore(attribute, item, in_model)
                self._path.pop()
        return value if unmatched and self._restore_whole(value, data) is value else restored

    def _restore_items(self, value: Any, data: Any, in_model: bool) -> Any:
        if isinstance(data, dict) and MARK in data and not (isinstance(value, Mapping) and MARK in value):
            if self._original:
                self.losses.add(f"a {type(value).__name__} cannot be built again from the plain data of its keys: return a list")
        elif isinstance(value, Mapping) and isinstance(data, dict) and len(value) == len(data) and not _has_secret_keys(value):
            restored = data.copy()
            for item, (name, stored) in zip(value.values(), data.items()):
                item = value.get(name, item) if in_model else item  # a serializer may change the order
                if type(item) not in _STORED_EXACTLY:
                    restored[name] = self.restore(item, stored, in_model)
            return restored
        elif in_model and isinstance(value, Mapping) and isinstance(data, dict) and not _has_secret_keys(value) and _models.count_written_keys(value) == len(data):
            self.losses.add("a dict in a model has keys that are the same as text: use keys of one type")
            return value
        elif not isinstance(value, Mapping) and isinstance(data, canonical.SEQUENCES) and len(value) == len(data):
            sequence: Any = type(data)
            return sequence([self.restore(item, stored, in_model) for item, stored in zip(value, data)])
        return self._restore_whole(value, data)

    def _restore_whole(self, value: Any, data: Any) -> Any:
        """Is for data whose parts cannot be matched with those of value."""
        parts = _unloaded.parts_of(value)
        secrets = [part for part in parts if _models.is_secret(part)]
        texts = _texts_in(data) if secrets else []
        lost = [self._is_masked(secret, texts) for secret in secrets] + [self._is_expired_row(part) for part in parts if _models.is_model(part)]
        return value if any(lost) else data

    def _is_masked(self, secret: Any, stored: list[Any]) -> bool:
        masked = any(mask in stored and mask != secret.get_secret_value() for mask in (str(secret), _MASK))
        if masked:
            self.losses.add(f"a {type(secret).__name__} would come back as its mask: leave it out, as with Field(exclude=True)")
        return masked

    def _is_expired_row(self, model: Any) -> bool:
        """Only a row of SQLAlchemy has values for the fields that it lacks. They are in its database."""
        lacking = _unloaded.fields_lacking_in(model)
        if lacking and hasattr(model, "_sa_instance_state"):
            self.losses.add(f"its model lacks {_unloaded.format_field_names(lacking)}. {_unloaded.REMEDY}")
            return True
        self.unset_fields.update(lacking)
        return False

    def _has_repeated_names(self, value: Any) -> bool:
        """The form of a web framework shows only one value of each name."""
        getlist = getattr(type(value), "getlist", None) or getattr(type(value), "getall", None)
        if getlist is None or not isinstance(value, Mapping) or all(len(getlist(value, name)) <= 1 for name in value):
            return False
        self.losses.add(f"a {type(value).__name__} would keep only one value of a repeated name: return a list of pairs")
        return True

    def _has_own_attributes(self, value: Any) -> bool:
        """A list or dict may carry more than its items, such as the total of a page. Django's lists of errors, a UserList, carry only settings."""
        lacking: set[_unseen.Field] = set()
        if isinstance(value, (list, tuple, dict)) and not (self._converted or isinstance(value, UserList) or self._is_written_by_author()):
            _unseen.note_additions(value, lacking)
        self._note_lacking(lacking)
        return bool(lacking)

    def _is_written_by_author(self) -> bool:
        return any(_models.has_serializer(model, name) for model, name in self._path)

    def _note_attributes(self, value: Any) -> None:
        lacking: set[_unseen.Field] = set()
        _unseen.note_additions(value, lacking)
        if dataclasses.is_dataclass(value):
            _unseen.note_missing(value, [field.name for field in dataclasses.fields(value)], lacking)
        self._note_lacking(lacking)

    def _note_lacking(self, fields: Iterable[_unseen.Field]) -> None:
        self.losses.update(f"{kind.__name__}.{name} would be missing: return it as a declared field" for kind, name in fields)


def _has_secret_keys(value: Mapping[Any, Any]) -> bool:
    return not set(map(type, value)) <= _STORED_EXACTLY and any(map(_models.is_secret, _unloaded.parts_of(list(value))))


def _is_rounded(value: Any, data: Any) -> bool:
    """Reports whether a tag has lost a part of its value, such as the nanoseconds of a subclass or the zone of a time."""
    if isinstance(value, time):
        return value.tzinfo is not None and value.utcoffset() is None
    if type(value) is type(data):
        return False
    if isinstance(value, (timedelta, memoryview)):
        return bool(value != data)
    return (scalar(value) or {}).get("value") != (scalar(data) or {}).get("value")


def _texts_in(data: Any) -> list[Any]:
    if isinstance(data, Mapping):
        data = [*data, *data.values()]
    return [text for item in data for text in _texts_in(item)] if isinstance(data, (Set, *canonical.SEQUENCES)) else [data] * isinstance(data, str)
