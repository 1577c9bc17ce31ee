"""Converts recorded data as the argument ``returns`` says."""

from __future__ import annotations

import contextlib
import dataclasses
import enum
import functools
from collections.abc import Callable, Mapping
from typing import Any, Union, get_args, get_origin, get_type_hints
from uuid import UUID

from . import _models


class Converter:
    """What ``returns`` stands for. It leaves the values alone for which skips is true."""

    def __init__(self, returns: Callable[[Any], Any] | None, skips: Callable[[Any], bool] = lambda _: False) -> None:
        if returns is not None and not callable(returns):
            raise TypeError(f"returns is {returns!r}: name one model or dataclass, or a function that converts the recorded data")
        self._returns, self._skips = returns, skips
        #: the model or dataclass that it builds, or None for a function
        self.kind: type | None = returns if isinstance(returns, type) and is_record(returns) else None

    def __call__(self, value: Any) -> Any:
        if self._returns is None or self._skips(value):
            return value
        if self.kind is None:
            return _build(self._returns, value) if _fills_named_tuple(self._returns, value) else self._returns(value)
        if isinstance(value, self.kind):
            return value
        data = fields_of(value) if is_record(type(value)) else value
        if _models.is_model(self.kind):
            with contextlib.suppress(TypeError, ValueError):
                return self.kind(data)  # a root model, or one with a constructor of its own
        elif data is not None and _wraps(self.kind, data):
            return self.kind(data)
        return _build(self.kind, data)


def is_record(kind: Any) -> bool:
    """Reports whether kind is the class of a model or a dataclass."""
    return isinstance(kind, type) and (dataclasses.is_dataclass(kind) or _models.is_model(kind))


def fields_of(record: Any) -> dict[str, Any]:
    if _models.is_model(record):
        return dict(record)
    return {field.name: getattr(record, field.name) for field in dataclasses.fields(record)}


def _wraps(kind: Any, data: Any) -> bool:
    """Reports whether data is the value of the first field of a dataclass, and not a dict of its fields."""
    if not isinstance(data, dict):
        return True
    fields = _field_types(kind)
    name, hint = next(iter(fields.items()), ("", None))
    if (get_origin(hint) or hint) in (dict, Mapping):
        return name not in data or not data.keys() <= fields.keys()
    return bool(data) and data.keys().isdisjoint(fields)


def _fills_named_tuple(kind: Any, data: Any) -> bool:
    return isinstance(kind, type) and hasattr(kind, "_fields") and isinstance(data, (list, tuple)) and len(data) == len(kind._fields)


def _build(hint: Any, data: Any) -> Any:
    """Returns data as the type that a field declares. Data of another shape stays as it is."""
    hint = getattr(hint, "__value__", hint)  # of a type statement
    kind, args = get_origin(hint) or hint, get_args(hint)
    if kind is Union:
        if type(data) in args:
            return data
        names = data.keys() if isinstance(data, dict) else None
        for member in sorted(args, key=lambda arg: not _has_exactly(arg, names)):
            with contextlib.suppress(TypeError, ValueError):
                if (built := _build(member, data)) is not data:
                    return built
        return data
    if data is None or not isinstance(kind, type) or is_record(type(data)):
        return data

    if _models.is_model(kind):
        return _models.build_from_dump(kind, data)
    if dataclasses.is_dataclass(kind) and isinstance(data, dict):
        return _build_dataclass(kind, data)
    if issubclass(kind, enum.Enum) or kind is UUID and isinstance(data, str):
        return kind(data)
    if isinstance(data, dict) and issubclass(kind, Mapping) and args:
        return type(data)({_build(args[0], key): _build(args[-1], item) for key, item in data.items()})
    if _fills_named_tuple(kind, data):
        return kind(*data)
    if isinstance(data, (list, tuple, set, frozenset)) and (kind is tuple or args and isinstance(data, kind)):
        hints = args if len(args) == len(data) and ... not in args else (*args, Any)[:1] * len(data)
        return (tuple if kind is tuple else type(data))(map(_build, hints, data, strict=True))
    return data


def _has_exactly(kind: Any, names: object) -> bool:
    return dataclasses.is_dataclass(kind) and {field.name for field in dataclasses.fields(kind)} == names


def _build_dataclass(kind: Any, data: dict[str, Any]) -> Any:
    values = {name: _build(hint, data[name]) for name, hint in _field_types(kind).items() if name in data}
    set_later = {field.name: values.pop(field.name) for field in dataclasses.fields(kind) if not field.init and field.name in values}
    built = kind(**values)
    for name, value in set_later.items():
        object.__setattr__(built, name, value)
    return built


@functools.lru_cache(maxsize=1024)
def _field_types(kind: Any) -> dict[str, Any]:
    try:
        hints = get_type_hints(kind)
    except NameError:  # a name that only a type checker imports
        hints = {}
    return {field.name: hints.get(field.name, field.type) for field in dataclasses.fields(kind)}
