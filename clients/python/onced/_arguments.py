"""Forms the key, the operation and the request of a call from a function and its arguments."""

from __future__ import annotations

import contextlib
import enum
import functools
import inspect
import numbers
import string
from annotationlib import Format
from typing import AbstractSet, Any, Callable, Dict, List, Mapping, Optional, Sequence, Union

from . import _keys, _spellings
from .errors import refused

Key = Union[str, Callable[..., str]]

_EMPTY_VALUE_TEXTS = ("", "None", "''", "b''", "()", "[]", "{}")
_MISSING_VALUE_CLASSES = ("NAType", "NaTType")  # of pandas


def name_of(function: Any) -> str:
    """Returns the name of a function, a partial or a callable object."""
    if isinstance(function, functools.partial) and not hasattr(function, "__name__"):
        return name_of(function.func)
    return str(getattr(function, "__name__", type(function).__name__))


def unevaluated_signature(function: Callable[..., Any]) -> inspect.Signature:
    """Does not evaluate the annotations, which may name types that are not defined."""
    return inspect.signature(function, annotation_format=Format.STRING)


def request_of(function: Callable[..., Any], request: Optional[Callable[..., Any]]) -> Callable[..., Any]:
    """Returns a function that forms the request of a call from its arguments."""
    if request:
        return request
    bind_arguments = _make_argument_binder(function)

    def arguments_as_request(*args: Any, **kwargs: Any) -> Any:
        arguments = bind_arguments(args, kwargs)
        if next(iter(arguments), "") in ("self", "cls"):
            del arguments[next(iter(arguments))]
        return arguments

    return arguments_as_request


def stored_key_of(function: Callable[..., Any], key: Key) -> Callable[..., str]:
    """Like key_of, but a formed key that the API would refuse is hashed."""
    format_key = key_of(function, key)
    if isinstance(key, str) and all(field is None for _, field, _, _ in string.Formatter().parse(key)):
        return format_key  # such as "pay:%s", which all calls would share
    return lambda *args, **kwargs: _keys.convert_spellings(format_key(*args, **kwargs), _keys.hash_key_if_invalid)


def key_of(function: Callable[..., Any], key: Key) -> Callable[..., str]:
    """Returns a function that forms the key of a call from its arguments."""
    if not isinstance(key, str):
        return lambda *args, **kwargs: _keys.validate_and_stringify_key(_keys.refuse_missing_part(key(*args, **kwargs)))
    template, bind_arguments, names = key, _make_argument_binder(function), _simple_template_field_names(key)

    def format_key(*args: Any, **kwargs: Any) -> Any:
        values = bind_arguments(args, kwargs)
        if names and all([_is_int_or_nonempty_str(values.get(name)) for name in names]):  # much faster, and the formatter would refuse nothing
            return _keys.validate_and_stringify_key(template.format_map(values))
        formatter = _KeyTemplateFormatter()
        formed = _keys.validate_and_stringify_key(formatter.vformat(template, (), values))
        former = _former_spellings(template, values, formed) if formatter.depends_on_python else []
        return _keys.Respelled(formed, former) if former else formed

    return format_key


def correlation_of(function: Callable[..., Any], given: Key) -> Callable[..., Optional[str]]:
    """Returns a function that forms the correlation id of a call. A call may have none."""
    if not isinstance(given, str) and not callable(given):
        raise TypeError(f'correlation_id: pass a template such as "{{request_id}}", or a function, not {type(given).__name__}')
    bind_arguments = _make_argument_binder(function)

    def format_correlation_id(*args: Any, **kwargs: Any) -> Optional[str]:
        text = given.format_map(bind_arguments(args, kwargs)) if isinstance(given, str) else given(*args, **kwargs)
        return None if str(text) == "None" else str(text)

    return format_correlation_id


def _is_int_or_nonempty_str(value: Any) -> bool:
    return type(value) is int or type(value) is str and value.strip() not in _EMPTY_VALUE_TEXTS


def _simple_template_field_names(template: str) -> List[str]:
    """Returns the fields of a template if all are bare names."""
    try:
        fields = [field[1:] for field in string.Formatter().parse(template) if field[1] is not None]
    except ValueError:
        return []
    return [str(name) for name, _, _ in fields] if all(str(name).isidentifier() and not spec and not conversion for name, spec, conversion in fields) else []


def _make_argument_binder(function: Callable[..., Any]) -> Callable[[Sequence[Any], Mapping[str, Any]], Dict[str, Any]]:
    """Returns a function that lists the arguments of a call by name, including defaults."""
    signature = unevaluated_signature(function)
    names = list(signature.parameters)
    all_positional_or_keyword = all(parameter.kind is parameter.POSITIONAL_OR_KEYWORD for parameter in signature.parameters.values())

    def bind_arguments_by_name(args: Sequence[Any], kwargs: Mapping[str, Any]) -> Dict[str, Any]:
        if all_positional_or_keyword and len(args) + len(kwargs) == len(names) and (not kwargs or kwargs.keys() == set(names[len(args):])):
            return {**dict(zip(names, args)), **{name: kwargs[name] for name in names[len(args):]}} if kwargs else dict(zip(names, args))
        bound = signature.bind(*args, **kwargs)
        bound.apply_defaults()
        by_name = dict(bound.arguments)
        for name, parameter in signature.parameters.items():
            if parameter.kind is inspect.Parameter.VAR_KEYWORD:
                by_name.update(by_name.pop(name))
        return by_name

    return bind_arguments_by_name


class _KeyTemplateFormatter(string.Formatter):
    """Formats a key from arguments. It refuses empty values, because many calls would then
    share the key."""

    depends_on_python = False  #: an earlier Python may have written one of the fields differently

    def convert_field(self, value: Any, conversion: Optional[str]) -> Any:
        if _spellings.may_have_changed(value):
            self.depends_on_python = True
        if isinstance(value, AbstractSet):
            raise refused("idempotency_key_invalid", "a part of the key is a set, whose order differs between processes: sort it")
        if isinstance(value, numbers.Number) and str(value).lstrip("-s").lower() == "nan" or type(value).__name__ in _MISSING_VALUE_CLASSES:
            raise refused("idempotency_key_invalid", f"a part of the key is {value!r}, so all calls that lack that value would share the key")
        return super().convert_field(value, conversion)

    def format_field(self, value: Any, spec: str) -> str:
        text = str(super().format_field(value, spec))
        if value is None or text.strip() in _EMPTY_VALUE_TEXTS:
            raise ValueError(f"a part of the key is {value!r}: a key names one intent, and this one would be shared")
        return text


class _FormerKeyFormatter(string.Formatter):
    """Formats a key as Python 3.12 did, or with former_enums as 3.10 did."""

    def __init__(self, former_enums: bool) -> None:
        self._former_enums = former_enums

    def convert_field(self, value: Any, conversion: Optional[str]) -> Any:
        if self._former_enums and isinstance(value, enum.Enum) and (former := _spellings.former_enum_field(value, conversion)) is not value:
            return former
        converted = super().convert_field(value, conversion)
        return _spellings.text_with_hex_addresses(converted) if conversion and not isinstance(value, str) else converted

    def format_field(self, value: Any, spec: str) -> str:
        text = format(value, spec)
        return text if isinstance(value, str) else _spellings.text_with_hex_addresses(text)


def _former_spellings(template: str, values: Mapping[str, Any], formed: str) -> List[str]:
    """Returns the other keys that earlier versions of Python formed from these arguments."""
    keys = []
    for former_enums in False, True:
        with contextlib.suppress(TypeError, ValueError):  # then that version formed no key
            keys.append(_FormerKeyFormatter(former_enums).vformat(template, (), values))
    return [key for key in dict.fromkeys(keys) if key != formed]
