"""Recognises the request of a record from before a deploy, which has since gained parameters or
fields with a default. Entries of mappings always count."""

from __future__ import annotations

import dataclasses
import inspect
import itertools
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from . import _models, canonical
from ._tags import MARK

_MOST = 1024  # digests: all subsets of 10 fields, or any 3 of 17
_LEAST = 16  # however large the request is
_MOST_BYTES = 16 << 20  # that are hashed for one conflict

_Default = Callable[[], Any]


class Defaulted:
    """A request as it is digested, and its parameters and fields that have their default."""

    def __init__(self, request: Any, function: Callable[..., Any] | None) -> None:
        """function: is given if the request is its arguments by name."""
        self._content = canonical._content(request, "request")
        self._places: dict[tuple[type | None, str], list[tuple[dict[str, Any], Any]]] = {}  # by class and name
        self._search(request, self._content)
        for name, parameter in inspect.signature(function).parameters.items() if function is not None else ():
            if name in request and parameter.kind is not parameter.VAR_KEYWORD:
                self._note(None, name, request[name], _parameter_default(parameter), self._content)

    def __bool__(self) -> bool:
        return bool(self._places)

    def had_digest(self, digest: object) -> bool:
        """Reports whether the request has this digest without some of them."""
        size = len(canonical.canonical(self._content))
        tries = min(_MOST, max(_LEAST, _MOST_BYTES // size))
        for dropped in itertools.islice(_subsets(list(self._places)), tries):
            members = [(place, field[1], value) for field in dropped for place, value in self._places[field]]
            for place, name, _ in members:
                del place[name]
            found = canonical.digest(self._content) == digest
            for place, name, value in members:
                place[name] = value
            if found:
                return True
        return False

    def _search(self, value: Any, content: Any) -> None:
        if getattr(value, "__pydantic_root_model__", False):
            self._search(value.root, content)
        elif isinstance(content, list) and isinstance(value, canonical.SEQUENCES):
            for item, item_content in zip(value, content):
                self._search(item, item_content)
        elif isinstance(content, dict) and isinstance(value, Mapping):
            for item, item_content in _values(value, content):
                self._search(item, item_content)
        elif isinstance(content, dict):
            for attribute, alias, default in _fields(value):
                name = attribute if attribute in content else alias
                if name in content:
                    self._search(getattr(value, attribute), content[name])
                    self._note(type(value), name, getattr(value, attribute), default, content)

    def _note(self, owner: type | None, name: str, value: Any, default: _Default, place: dict[str, Any]) -> None:
        try:
            usual = canonical.digest(default()) == canonical.digest(value)  # == would take True for 1
        except Exception:  # such as a marker object, or a factory that takes arguments
            return
        if usual:
            self._places.setdefault((owner, name), []).append((place, place[name]))


def _values(mapping: Mapping[Any, Any], content: dict[str, Any]) -> Iterator[tuple[Any, Any]]:
    """Yields each value of a mapping with its content."""
    if all(isinstance(key, str) for key in mapping):
        yield from ((item, content.get(key)) for key, item in mapping.items())
    elif content.get(MARK) == "map":
        entries = (next(iter(entry.items())) if isinstance(entry, dict) else entry for entry in content["value"])
        by_key = {canonical.canonical(key): item for key, item in entries}
        yield from ((item, by_key.get(canonical.canonical(canonical._content(key, "request")))) for key, item in mapping.items())
    elif len(mapping) == len(content):  # a model has written the keys as text, in their order
        yield from zip(mapping.values(), content.values())


def _parameter_default(parameter: inspect.Parameter) -> _Default:
    if parameter.kind is parameter.VAR_POSITIONAL:
        return tuple
    return _constant(None if parameter.default is parameter.empty else parameter.default)


def _constant(value: Any) -> _Default:
    return lambda: value


def _fields(value: Any) -> Iterator[tuple[str, str, _Default]]:
    """Yields the name, alias and default of each field. Without a default of its own, it is None."""
    if dataclasses.is_dataclass(value):
        for field in dataclasses.fields(value):
            default = _constant(None if field.default is dataclasses.MISSING else field.default)
            yield field.name, field.name, default if field.default_factory is dataclasses.MISSING else field.default_factory
    elif _models.is_model(value):
        model = type(value)
        for name, info in (model.model_fields if hasattr(model, "model_fields") else model.__fields__).items():
            required = info.is_required() if hasattr(info, "is_required") else info.required
            default = info.default_factory or _constant(None if required else info.default)
            yield name, getattr(info, "serialization_alias", None) or name, default


def _subsets(fields: list[Any]) -> Iterator[tuple[Any, ...]]:
    """New fields are usually appended, so the last ones come first, and then all other sets by their size."""
    backwards = tuple(reversed(fields))
    for count in range(1, len(fields) + 1):
        yield backwards[:count]
    for count in range(1, len(fields)):
        yield from itertools.islice(itertools.combinations(backwards, count), 1, None)
