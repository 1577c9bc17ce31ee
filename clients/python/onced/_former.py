"""Recognises the request of a record from before a deploy. The request may since have gained parameters or
fields with a default, or an older client may have digested it. Entries of mappings always count."""

from __future__ import annotations

import contextlib
import dataclasses
import inspect
import itertools
import json
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import TYPE_CHECKING, Any

from . import _models, canonical
from ._arguments import unevaluated_signature
from ._declared import ANYTHING, Declared
from ._log import warn_once
from ._marks import Wrapped
from ._tags import MARK

if TYPE_CHECKING:
    from ._hold import Call

_MAX_DIGESTS = 1024  # digests: all subsets of 10 fields, or any 3 of 17
_MIN_DIGESTS = 16  # however large the request is
_MAX_HASHED_BYTES = 16 << 20  # that are hashed for one conflict
_TIME_SLICE = 0.002  # seconds of work, after which other tasks run

_DefaultFactory = Callable[[], Any]


class FormerDigests:
    """The other digests that a record of the same call may have."""

    def __init__(self, world: Any, call: Call, digest: str) -> None:
        self._world, self._call, self._digest = world, call, digest
        self._defaulted = Defaulted(world, call.added_fields, call.declared)
        self._respelled: set[str | None] = set()  # forms that say all that the digest says
        self._unmarked, self._of_first_clients = digest, digest

    def __bool__(self) -> bool:
        return bool(self._defaulted or {*self._respelled, self._unmarked, self._of_first_clients} - {self._digest, None})

    async def read(self) -> None:
        call = self._call
        await self._defaulted.read(call.request, call.function)
        before_annotations = canonical.digest(call.request, None, ANYTHING)
        self._respelled = {canonical.hex_address_digest(call.request, call.declared), before_annotations}
        self._unmarked = canonical.digest(call.request)
        with contextlib.suppress(TypeError, ValueError, OverflowError, RecursionError):  # those clients refused the request
            self._of_first_clients = canonical.former_digest(call.former_request() if call.former_request else call.request)

    async def include(self, record: dict[str, Any], namespace: str) -> bool:
        """Reports whether a record has one of the digests."""
        call, digest = self._call, record.get("requestHash")
        if digest is None or digest == self._digest:
            return False
        if digest in self._respelled or await self._lacks_added_fields(self._defaulted, digest, namespace):
            return True
        if record.get("digestVersion"):  # its writer compares all that this client does, so an older form would be other work
            return False

        if self._unmarked != self._digest:
            if digest in (self._unmarked, canonical.hex_address_digest(call.request)):
                return True
            defaulted = Defaulted(self._world, call.added_fields, None)
            await defaulted.read(call.request, call.function)
            if await self._lacks_added_fields(defaulted, digest, namespace):
                return True
        if digest == self._of_first_clients and not call.former_request:
            warn_once("a call of %r was taken for a record with the digest of the first clients, which does not see secrets or the "
                      "repeated fields of a form. If no such client wrote it, other work passed for a duplicate: give that its own key. "
                      "Otherwise this ends when those records have expired", call.operation)
        return bool(digest == self._of_first_clients)

    async def _lacks_added_fields(self, defaulted: Defaulted, digest: str, namespace: str) -> bool:
        call, lacking = self._call, await defaulted.lacking(digest)
        if lacking and call.added_fields is None:
            warn_once("a call of %r was taken for a retry, although the request in its key's record lacks %s. If a deploy added that, set "
                      "added_fields=%s. If not, other work passed for a duplicate: give it its own key, and set added_fields=[]. Either ends "
                      "this warning", call.operation, ", ".join(lacking), json.dumps(lacking), of=(namespace, call.operation))
        return bool(lacking)


class Defaulted:
    """A request as it is digested, and its parameters and fields that have their default. Its
    work can take a second, so it lets other tasks run in between."""

    def __init__(self, world: Any, added: Collection[str] | None, declared: Declared | None) -> None:
        """added: the only names that a record may lack. None: any. declared: as for canonical.digest."""
        self._world, self._added_fields, self._declared = world, added, declared
        self._content: Any = None
        self._fields_with_default: dict[tuple[type | None, str], list[tuple[dict[str, Any], Any]]] = {}  # by class and name
        self._yield_at = 0.0

    def __bool__(self) -> bool:
        return bool(self._fields_with_default)

    async def read(self, request: Any, function: Callable[..., Any] | None) -> None:
        """Finds the fields that have their default. Pass function if the request is its arguments by name."""
        if self._added_fields is not None and not self._added_fields:
            return
        await self._yield_to_other_tasks_if_due()
        self._content = canonical._content(request, "request", set(), self._declared)
        await self._collect_fields_at_default(request, self._content)
        for name, parameter in unevaluated_signature(function).parameters.items() if function is not None else ():
            if name in request and parameter.kind is not parameter.VAR_KEYWORD and self._may_be_added_by_deploy(name):
                self._note_field_if_at_default(None, name, request[name], _parameter_default_factory(parameter), self._content)

    async def lacking(self, digest: object) -> list[str]:
        """Returns the names without which the request has this digest, if there are such."""
        if not self._fields_with_default:
            return []
        await self._yield_to_other_tasks_if_due()
        size = len(canonical.canonical(self._content))
        tries = min(_MAX_DIGESTS, max(_MIN_DIGESTS, _MAX_HASHED_BYTES // size))
        for dropped in itertools.islice(_field_subsets_likeliest_first(list(self._fields_with_default)), tries):
            await self._yield_to_other_tasks_if_due()
            members = [(parent, field[1], value) for field in dropped for parent, value in self._fields_with_default[field]]
            for parent, name, _ in members:
                del parent[name]
            found = canonical.digest(self._content) == digest
            for parent, name, value in members:
                parent[name] = value
            if found:
                return sorted({name for _, name in dropped})
        return []

    async def _yield_to_other_tasks_if_due(self) -> None:
        if time.monotonic() >= self._yield_at:
            await self._world.give_way()
            self._yield_at = time.monotonic() + _TIME_SLICE

    def _may_be_added_by_deploy(self, *names: str) -> bool:
        return self._added_fields is None or any(name in self._added_fields for name in names)

    async def _collect_fields_at_default(self, value: Any, content: Any) -> None:
        if isinstance(content, Wrapped):
            content = content["value"]
        if not isinstance(content, (list, dict)):
            return
        await self._yield_to_other_tasks_if_due()
        if getattr(value, "__pydantic_root_model__", False):
            await self._collect_fields_at_default(value.root, content)
        elif isinstance(content, list) and isinstance(value, canonical.SEQUENCES):
            for item, item_content in list(zip(value, content)):
                await self._collect_fields_at_default(item, item_content)
        elif isinstance(content, dict) and isinstance(value, Mapping):
            for item, item_content in list(_pair_mapping_values_with_json(value, content)):
                await self._collect_fields_at_default(item, item_content)
        elif isinstance(content, dict):
            for attribute, alias, default in _field_names_aliases_and_defaults(value):
                name = attribute if attribute in content else alias
                if name in content:
                    await self._collect_fields_at_default(getattr(value, attribute), content[name])
                    if self._may_be_added_by_deploy(attribute, alias):
                        self._note_field_if_at_default(type(value), name, getattr(value, attribute), default, content)

    def _note_field_if_at_default(self, owner: type | None, name: str, value: Any, default: _DefaultFactory, parent: dict[str, Any]) -> None:
        try:
            default_value = default()
            if default_value is None and value is not None and isinstance(parent[name], (list, dict)):  # this saves the digest of a large value
                return
            anything = self._declared and ANYTHING
            if canonical.digest(default_value, None, anything) != canonical.digest(value, None, anything):  # == would take True for 1
                return
        except Exception:  # such as a marker object, or a factory that takes arguments
            return
        self._fields_with_default.setdefault((owner, name), []).append((parent, parent[name]))


def _pair_mapping_values_with_json(mapping: Mapping[Any, Any], content: dict[str, Any]) -> Iterator[tuple[Any, Any]]:
    """Yields each value of a mapping with its content."""
    if all(isinstance(key, str) for key in mapping):
        yield from ((item, content.get(key)) for key, item in mapping.items())
    elif content.get(MARK) == "map":
        entries = (next(iter(entry.items())) if isinstance(entry, dict) else entry for entry in content["value"])
        by_key = {canonical.canonical(key): item for key, item in entries}
        for key, item in mapping.items():
            spellings = (canonical.canonical(canonical._content(key, "request", set(), declared)) for declared in (None, ANYTHING))
            yield item, next((by_key[spelling] for spelling in spellings if spelling in by_key), None)
    elif len(mapping) == len(content):  # a model has written the keys as text, in their order
        yield from zip(mapping.values(), content.values())


def _parameter_default_factory(parameter: inspect.Parameter) -> _DefaultFactory:
    if parameter.kind is parameter.VAR_POSITIONAL:
        return tuple
    return _constant_factory(None if parameter.default is parameter.empty else parameter.default)


def _constant_factory(value: Any) -> _DefaultFactory:
    return lambda: value


def _field_names_aliases_and_defaults(value: Any) -> Iterator[tuple[str, str, _DefaultFactory]]:
    """Yields the name, alias and default of each field. Without a default of its own, it is None."""
    if dataclasses.is_dataclass(value):
        for field in dataclasses.fields(value):
            default = _constant_factory(None if field.default is dataclasses.MISSING else field.default)
            yield field.name, field.name, default if field.default_factory is dataclasses.MISSING else field.default_factory
    elif _models.is_model(value):
        model = type(value)
        for name, info in (model.model_fields if hasattr(model, "model_fields") else model.__fields__).items():
            required = info.is_required() if hasattr(info, "is_required") else info.required
            default = info.default_factory or _constant_factory(None if required else info.default)
            yield name, getattr(info, "serialization_alias", None) or name, default


def _field_subsets_likeliest_first(fields: list[Any]) -> Iterator[tuple[Any, ...]]:
    """New fields are usually appended, so the last ones come first, and then all other sets by their size."""
    backwards = tuple(reversed(fields))
    for count in range(1, len(fields) + 1):
        yield backwards[:count]
    for count in range(1, len(fields)):
        yield from itertools.islice(itertools.combinations(backwards, count), 1, None)
