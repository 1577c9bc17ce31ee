"""Says which classes the annotations allow at each place of a request.

The digest names a model's class unless the place declares exactly that class. So at most one class
goes unnamed at any place, whichever subclasses exist or are imported. Classes are compared by name,
so an annotation that cannot be evaluated, as under TYPE_CHECKING, means what it would mean otherwise.
"""

import annotationlib
import ast
import contextlib
import dataclasses
import functools
import inspect
import sys
import typing
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NamedTuple

type _Scope = dict[str, Any]
type _Annotation = tuple[Any, _Scope]  # with the names that its text may use

_MAX_ALIAS_DEPTH = 32
_MAX_REMEMBERED_PARTS = 256
_QUALIFIERS = frozenset(("Annotated", "Final", "NotRequired", "ReadOnly", "Required", "SerializeAsAny", "SkipValidation"))
_SCALARS = frozenset(("None", "NoneType", "Literal", "bool", "bytes", "float", "int", "str", "Decimal", "UUID"))


class _Option(NamedTuple):
    """One member of a union."""

    name: str
    kind: Any = None  #: None if the name cannot be evaluated
    arguments: tuple[_Annotation, ...] = ()
    text: str = ""  #: with the arguments, as pydantic names a generic model

    def names(self, kind: type) -> bool:
        name = class_name(kind)
        if "[" in name and self.text:
            return self.text == name
        if isinstance(self.kind, type):
            return class_name(self.kind) == name
        return self.kind is None and (f".{self.name}".endswith(f".{name}") or name.endswith(f".{self.name}"))


class Declared:
    """The annotations of one place in a request."""

    def __init__(self, annotations: Iterable[_Annotation]) -> None:
        self._annotations = list(annotations)
        self._parts: dict[object, Declared] = {}

    @functools.cached_property
    def _options(self) -> list[_Option]:
        found = (option for annotation, scope in self._annotations for option in _options_of(annotation, scope, 0))
        return [option for option in found if _last_name(option.name) not in _SCALARS]

    def is_only(self, kind: type) -> bool:
        """Reports whether kind is the one class that is declared here. Raises TypeError if its name does not tell it from another."""
        options = self._options
        if len(options) == 1:
            return options[0].names(kind)
        namesakes = {option.kind for option in options if isinstance(option.kind, type) and option.names(kind)}
        if len({frozenset(fields_of(namesake)) for namesake in namesakes}) < len(namesakes):
            raise TypeError(f"the request can hold two classes that have the name {class_name(kind)} and the same fields, and only the name of a "
                            "class is compared: rename one, or say what counts with request=")
        return bool(options) and all(option.names(kind) for option in options)

    def item(self, index: int) -> Declared:
        """Returns what is declared for an item of a sequence or a set."""
        return self._part(_item_annotation, index if self._has_positions else 0)

    def key(self) -> Declared:
        """Returns what is declared for the keys of a mapping."""
        return self._part(_key_annotation, None)

    def member(self, name: object) -> Declared:
        """Returns what is declared for a value of a mapping."""
        return self._part(_member_annotation, name if self._has_names else None)

    @functools.cached_property
    def _has_positions(self) -> bool:
        return any(_is_fixed_tuple(option) for option in self._options)

    @functools.cached_property
    def _has_names(self) -> bool:
        return any(_is_typed_dict(option) for option in self._options)

    def _part(self, annotation_in: Callable[[_Option, Any], _Annotation], which: object) -> Declared:
        if self is ANYTHING:
            return self
        part = self._parts.get((annotation_in, which))
        if part is None:
            part = Declared(annotation_in(option, which) for option in self._options)
            if len(self._parts) < _MAX_REMEMBERED_PARTS:
                self._parts[annotation_in, which] = part
        return part


_ANY: _Annotation = (Any, {})
ANYTHING = Declared([_ANY])


class _Parameters(Declared):
    """The arguments of a function by name."""

    def __init__(self, signature: inspect.Signature, scope: _Scope) -> None:
        super().__init__([_ANY])
        self._named: dict[object, Declared] = {}
        self._others = ANYTHING
        for name, parameter in signature.parameters.items():
            annotation = parameter.annotation
            if parameter.kind is parameter.VAR_KEYWORD:
                self._others = Declared([(annotation, scope)])
            elif parameter.kind is parameter.VAR_POSITIONAL:
                self._named[name] = Declared([(_Option("list", list, ((annotation, scope),)), scope)])
            else:
                self._named[name] = Declared([(annotation, scope)])

    def member(self, name: object) -> Declared:
        return self._named.get(name, self._others)


def class_name(kind: type) -> str:
    """Returns the name without its module or function, so that a class can be moved."""
    return kind.__qualname__.rpartition("<locals>.")[2] if "[" not in kind.__name__ else kind.__name__


def of_request(function: Callable[..., Any], request: Callable[..., Any] | None) -> Declared:
    """Returns what is declared for the request of a function that is being defined. Only the
    names that exist by now are evaluated, so the time of the first call makes no difference."""
    annotated = request or function
    try:
        signature = _signature_of(annotated)
    except TypeError, ValueError:  # a built-in function may have none
        return ANYTHING
    while isinstance(annotated := inspect.unwrap(annotated), functools.partial):
        annotated = annotated.func
    scope = dict(getattr(annotated, "__globals__", None) or _module_scope(annotated))
    return Declared([(signature.return_annotation, scope)]) if request else _Parameters(signature, scope)


@functools.lru_cache(maxsize=1024)
def fields_of(kind: type) -> dict[str, Declared]:
    """Returns what is declared for each field of a model, a dataclass or a named tuple."""
    return {name: Declared([annotation]) for name, annotation in _field_annotations(kind).items()}


def _signature_of(function: Callable[..., Any]) -> inspect.Signature:
    try:
        return inspect.signature(function, annotation_format=annotationlib.Format.FORWARDREF)
    except Exception:  # an annotation is an arbitrary expression
        return inspect.signature(function, annotation_format=annotationlib.Format.STRING)


def _module_scope(owner: object) -> _Scope:
    return getattr(sys.modules.get(getattr(owner, "__module__", "")), "__dict__", {})


def _field_annotations(kind: Any) -> dict[str, _Annotation]:
    scope, bases = _module_scope(kind), kind.__mro__
    if hasattr(kind, "model_fields"):
        return {name: (field.annotation, scope) for name, field in kind.model_fields.items()}
    if hasattr(kind, "__fields_set__"):  # pydantic 1
        return {name: (field.outer_type_, scope) for name, field in kind.__fields__.items()}
    if dataclasses.is_dataclass(kind):
        inherited = {field: base for base in bases for field in vars(base).get("__dataclass_fields__", {}).values()}
        return {field.name: (field.type, _module_scope(inherited.get(field, kind))) for field in dataclasses.fields(kind)}

    annotations: dict[str, _Annotation] = dict.fromkeys(getattr(kind, "_fields", ()), _ANY)
    for base in reversed(bases):
        with contextlib.suppress(Exception):  # then its fields can hold anything
            declared = annotationlib.get_annotations(base, format=annotationlib.Format.FORWARDREF)
            annotations.update({name: (annotation, _module_scope(base)) for name, annotation in declared.items()})
    return annotations


def _options_of(annotation: Any, scope: _Scope, depth: int) -> Iterator[_Option]:
    if isinstance(annotation, annotationlib.ForwardRef):
        annotation, scope = annotation.__forward_arg__, {**scope, **(getattr(annotation, "__extra_names__", None) or {})}
    if isinstance(annotation, str):
        annotation = _parse(annotation)

    inner: Iterable[_Annotation]
    if depth > _MAX_ALIAS_DEPTH:
        yield _Option("Any", Any)
        return
    if isinstance(annotation, ast.Constant):
        inner = [(annotation.value, scope)]
    elif isinstance(annotation, ast.BinOp):
        inner = [(annotation.left, scope), (annotation.right, scope)]
    elif isinstance(annotation, (ast.Name, ast.Attribute)) and (evaluated := _evaluate(annotation, scope)) is not None:
        inner = [(evaluated, scope)]
    else:
        option = _option_of(annotation, scope)
        if _last_name(option.name) in ("Union", "Optional"):
            inner = option.arguments
        elif _last_name(option.name) in _QUALIFIERS and option.arguments:
            inner = option.arguments[:1]
        elif isinstance(option.kind, typing.NewType):
            inner = [(option.kind.__supertype__, scope)]
        elif isinstance(option.kind, typing.TypeAliasType):
            inner = [(_value_of_alias(option.kind), _module_scope(option.kind))]
        else:
            yield option
            return
    for part, part_scope in inner:
        yield from _options_of(part, part_scope, depth + 1)


def _option_of(annotation: Any, scope: _Scope) -> _Option:
    if isinstance(annotation, _Option):
        return annotation
    if isinstance(annotation, ast.Subscript):
        arguments = annotation.slice.elts if isinstance(annotation.slice, ast.Tuple) else [annotation.slice]
        head = _evaluate(annotation.value, scope)
        name = getattr(head, "__name__", None) or ast.unparse(annotation.value)
        return _Option(name, head, tuple((argument, scope) for argument in arguments), f"{_last_name(name)}[{', '.join(map(ast.unparse, arguments))}]")
    if isinstance(annotation, ast.AST):
        return _Option(ast.unparse(annotation))
    kind = typing.get_origin(annotation) or annotation
    return _Option(getattr(kind, "__name__", None) or repr(kind), kind, tuple((argument, scope) for argument in typing.get_args(annotation)))


def _parse(text: str) -> Any:
    try:
        return ast.parse(text.strip(), mode="eval").body
    except SyntaxError, ValueError:
        return Any


def _evaluate(name: ast.expr, scope: _Scope) -> Any:
    """Returns what a name stands for, or None. It calls nothing that the annotation calls."""
    if isinstance(name, ast.Attribute):
        with contextlib.suppress(Exception):
            return getattr(_evaluate(name.value, scope), name.attr)
    elif isinstance(name, ast.Name):
        with contextlib.suppress(Exception):
            return eval(name.id, {name.id: scope[name.id]} if name.id in scope else {})  # this also completes a lazy import
    return None


def _value_of_alias(alias: typing.TypeAliasType) -> Any:
    try:
        return alias.__value__
    except Exception:
        return annotationlib.call_evaluate_function(alias.evaluate_value, annotationlib.Format.STRING)


def _last_name(name: str) -> str:
    return name.rpartition(".")[2]


def _is_fixed_tuple(option: _Option) -> bool:
    last = option.arguments[-1][0] if option.arguments else ...
    return _last_name(option.name) in ("tuple", "Tuple") and (last.value if isinstance(last, ast.Constant) else last) is not ...


def _is_typed_dict(option: _Option) -> bool:
    return isinstance(option.kind, type) and hasattr(option.kind, "__required_keys__")


def _item_annotation(option: _Option, index: int) -> _Annotation:
    index = index if _is_fixed_tuple(option) else 0
    return option.arguments[index] if index < len(option.arguments) else _ANY


def _key_annotation(option: _Option, _: None) -> _Annotation:
    return option.arguments[0] if option.arguments else _ANY


def _member_annotation(option: _Option, name: str) -> _Annotation:
    if _is_typed_dict(option):
        return _field_annotations(option.kind).get(name, _ANY)
    return option.arguments[1] if len(option.arguments) == 2 else _ANY
