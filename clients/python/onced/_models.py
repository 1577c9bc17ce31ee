"""Reads and builds the models of pydantic 1 and 2, without importing either."""

from __future__ import annotations

import dataclasses
import json
import sys
from collections import deque
from typing import Annotated, Any, Callable, Dict, Mapping, Optional, Set, Tuple, Union, get_args, get_origin

from . import _unseen
from ._arguments import unevaluated_signature
from ._declared import ANYTHING, Declared, fields_of
from ._marks import marked
from ._unseen import Field

Reveal = Callable[[Any, Optional[Declared]], Any]

_SCALARS = (str, int, bool, float, type(None))


def is_model(value: Any) -> bool:
    """Reports whether value is a model or its class."""
    return hasattr(value, "model_dump_json") or hasattr(value, "__fields__") and hasattr(value, "json")


def is_secret(value: Any) -> bool:
    return hasattr(type(value), "get_secret_value")


def dump(model: Any) -> Any:
    """Returns a model as JSON types, with its secrets masked."""
    return json.loads(model.model_dump_json() if hasattr(model, "model_dump_json") else model.json())


def is_named_tuple(value: Any) -> bool:
    return isinstance(value, tuple) and hasattr(value, "_fields")


def declared_item(sequence: Any, index: int, declared: Declared) -> Declared:
    """Returns what is declared for an item. A named tuple declares its own."""
    if type(sequence) is not list and is_named_tuple(sequence) and index < len(sequence._fields):
        return _declared_field(sequence, sequence._fields[index])
    return declared.item(index)


def _declared_field(model: Any, name: str) -> Declared:
    kind: type = type(model)
    return fields_of(kind).get(name, ANYTHING)


def content(value: Any, dumped: Any, reveal: Reveal, unseen: Set[Field], declared: Optional[Declared], field: Optional[Field] = None) -> Any:
    """Corrects the dump of a value for comparison: secrets are what reveal returns, sets are sorted,
    and models have their marks. It adds what the dump lacks to unseen. field is where the value is."""
    if type(value) in _SCALARS and value == dumped:
        return dumped
    if is_secret(value):
        return reveal(value.get_secret_value(), declared and declared.item(0))

    if root := root_name(type(value)):
        _unseen.note_missing_in_request(value, (root,), unseen)
        inner = content(getattr(value, root), dumped, reveal, unseen, declared and _declared_field(value, root), field or (type(value), root))
        return marked(value, inner, declared, has_fields=False)
    if isinstance(dumped, dict) and (is_model(value) or dataclasses.is_dataclass(value)):
        return marked(value, _model_fields_for_digest(value, dumped, reveal, unseen, declared), declared, has_fields=True)

    _unseen.note_additions_in_request(value, unseen)
    if isinstance(dumped, dict) and isinstance(value, Mapping) and len(value) == len(dumped):
        if field and any(name not in dumped if type(name) is str else is_secret(name) for name in value):
            unseen.add(field)
        return {name: content(value.get(name, item), v, reveal, unseen, declared and declared.member(name), field)
                for item, (name, v) in zip(value.values(), dumped.items())}
    if isinstance(dumped, list) and isinstance(value, (list, tuple, deque, set, frozenset)) and len(value) == len(dumped):
        items = [content(item, v, reveal, unseen, declared and declared_item(value, i, declared), field) for i, (item, v) in enumerate(zip(value, dumped))]
        if isinstance(value, (set, frozenset)):
            items.sort(key=lambda v: (0, v) if isinstance(v, (int, float)) else (1, json.dumps(v, sort_keys=True)))
        return marked(value, items, declared, has_fields=False) if is_named_tuple(value) else items

    if is_model(value) or dataclasses.is_dataclass(value):
        _unseen.note_missing_in_request(value, (), unseen)
        return marked(value, dumped, declared, has_fields=False)
    if field and not _unseen.is_lossless_encoding_of_value(value, dumped):
        unseen.add(field)
    return dumped


def _model_fields_for_digest(value: Any, dumped: Dict[str, Any], reveal: Reveal, unseen: Set[Field], declared: Optional[Declared]) -> Dict[str, Any]:
    kind: type = type(value)
    aliases = {field.serialization_alias: name for name, field in _pydantic_fields(kind).items() if name not in dumped}
    corrected, seen, annotated = {}, set(), fields_of(kind)
    for name, v in dumped.items():
        attribute = aliases.get(name) or name
        item = getattr(value, attribute, None)
        is_own = item is not None or v is None or hasattr(value, attribute)  # a serializer may add members
        corrected[name] = content(item, v, reveal, unseen, declared and annotated.get(attribute, ANYTHING), (kind, attribute) if is_own else None)
        seen.add(attribute)
    _unseen.note_missing_in_request(value, seen, unseen)
    return corrected


def _pydantic_fields(kind: type) -> Dict[str, Any]:
    """Returns the fields of a model or a dataclass of pydantic 2."""
    return getattr(kind, "model_fields", None) or getattr(kind, "__pydantic_fields__", {})


def root_name(kind: type) -> Optional[str]:
    """Returns the name of the only field of a root model."""
    return "root" if getattr(kind, "__pydantic_root_model__", False) else "__root__" if getattr(kind, "__custom_root_type__", False) else None


def has_serializer(model: Any, name: str) -> bool:
    """Reports whether the author of a model has said how a field is written."""
    decorators = getattr(model, "__pydantic_decorators__", None)
    if decorators is None:
        return False
    field = getattr(type(model), "model_fields", {}).get(name)
    declared = repr(field and (field.annotation, field.metadata))  # it shows Annotated at any depth
    return (bool(decorators.model_serializers) or "ser_json_inf_nan" in getattr(model, "model_config", {}) or "Serializer" in declared
            or any({name, "*"} & set(serializer.info.fields) for serializer in decorators.field_serializers.values()))


def count_written_keys(mapping: Mapping[Any, Any]) -> int:
    """Returns how many keys of a mapping still differ when a model has written them as text."""
    keys, core = dict.fromkeys(mapping), sys.modules.get("pydantic_core")
    return len(core.to_jsonable_python(keys, serialize_unknown=True, bytes_mode="hex") if core else {str(key) for key in keys})


def build_from_dump(model: Any, value: Any) -> Any:
    if not hasattr(model, "model_validate"):
        return model.parse_obj(_rename_fields_to_aliases(model, value))
    # Only this option knows aliases that are paths or choices.
    options = {"by_name": True} if "by_name" in unevaluated_signature(model.model_validate).parameters else {}
    value = _rename_fields_to_aliases(model, value)
    try:
        text = json.dumps(value)
    except TypeError:
        return model.model_validate(value, strict=False, **options)  # beside such a value, dates are still text
    return model.model_validate_json(text, **options)  # strict models take dates as text only from JSON


def _field_aliases_and_types(model: Any) -> Dict[str, Tuple[str, Any]]:
    """Returns the alias and the type of each field."""
    if hasattr(model, "model_fields"):
        return {name: (f.validation_alias if isinstance(f.validation_alias, str) else name, f.annotation) for name, f in model.model_fields.items()}
    return {name: (f.alias, f.outer_type_) for name, f in model.__fields__.items()}


def _rename_fields_to_aliases(kind: Any, value: Any) -> Any:
    """Renames the fields in the dump of a type to their aliases, and drops computed fields."""
    origin, args = get_origin(kind), get_args(kind)
    if origin is Annotated:
        return _rename_fields_to_aliases(args[0], value)
    if origin is Union:
        for arg in args:
            if isinstance(value, dict) and is_model(arg) and {*_field_aliases_and_types(arg), *_computed_fields_by_name(arg)} == set(value):
                return _rename_fields_to_aliases(arg, value)
        return next((renamed for renamed in (_rename_fields_to_aliases(arg, value) for arg in args) if renamed != value), value)
    if is_model(kind):
        fields = _field_aliases_and_types(kind)
        if "__root__" in fields or getattr(kind, "__pydantic_root_model__", False):
            return _rename_fields_to_aliases(next(iter(fields.values()))[1], value)
        if isinstance(value, dict):
            members = ((fields.get(name, (name, Any)), v) for name, v in value.items() if name not in _computed_fields_by_name(kind))
            return {alias: _rename_fields_to_aliases(inner, v) for (alias, inner), v in members}
    elif args and isinstance(value, dict):
        return {name: _rename_fields_to_aliases(args[-1], v) for name, v in value.items()}
    elif args and isinstance(value, list):
        each = args if len(args) == len(value) and ... not in args else args[:1] * len(value)
        return [_rename_fields_to_aliases(arg, v) for arg, v in zip(each, value)]
    return value


def _computed_fields_by_name(model: Any) -> Dict[str, Any]:
    computed = getattr(model, "model_computed_fields", None)
    return computed if isinstance(computed, dict) else {}
