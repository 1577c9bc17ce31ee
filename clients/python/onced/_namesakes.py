"""Refuses a second function that gets the same operation from its name and has the same key template,
because each would be given the other's results."""

import functools
import inspect
import os
import sys
import threading
from collections.abc import Callable, Hashable, Iterator
from types import CodeType, FrameType
from typing import Any

from ._log import warn_once

_MAX_OPERATIONS = 10_000
_MAX_TEMPLATES_PER_OPERATION = 100  # a factory may make any number

type _Functions = dict[tuple[str, str], dict[Hashable, _Definition]]  # by namespace and operation, then by key template

_lock = threading.RLock()
_functions_of_real_clusters: _Functions = {}  # clients with different endpoints may still reach one cluster


def _renew_lock() -> None:
    global _lock
    _lock = threading.RLock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_renew_lock)


class _Definition:
    """The def or lambda that has made a function."""

    def __init__(self, function: Any) -> None:
        while isinstance(function, functools.partial):
            function = function.func
        owner = getattr(function, "__self__", None)
        function = inspect.unwrap(function)
        self.code: CodeType | None = getattr(function, "__code__", None)
        self.name: str = getattr(function, "__qualname__", type(function).__qualname__)
        if self.code and owner is not None:  # two classes may inherit one method
            self.name = f"{(owner if isinstance(owner, type) else type(owner)).__qualname__}.{function.__name__}"
        self.file: str = self.code.co_filename if self.code else str(getattr(function, "__module__", None))
        self.globals: dict[str, Any] = getattr(function, "__globals__", {})
        self.spec = self.globals.get("__spec__")  # a reload replaces it

    def __str__(self) -> str:
        return f"{self.name} ({self.file}:{self.code.co_firstlineno})" if self.code else f"{self.file}.{self.name}"

    def repeats(self, earlier: _Definition) -> bool:
        """Reports whether this is the earlier definition, run again. It may have been edited since."""
        if self.name != earlier.name:
            return False
        if self.file != earlier.file:  # each run of a notebook's cell has another file name
            return self.globals is earlier.globals or os.path.realpath(self.file) == os.path.realpath(earlier.file)
        return self.code is earlier.code or not self._was_compiled_with(earlier)

    def _was_compiled_with(self, earlier: _Definition) -> bool:
        is_being_defined = False
        frame: FrameType | None = sys._getframe()
        while frame:
            if frame.f_code.co_filename == self.file:
                inside = set(map(id, _code_inside(frame.f_code)))
                if id(self.code) in inside and id(earlier.code) in inside:
                    return True
                is_being_defined = is_being_defined or id(self.code) in inside
            frame = frame.f_back
        return not is_being_defined and self.globals is earlier.globals and self.spec is earlier.spec and self.globals.get("__file__") == self.file


def refuse_namesake(transport: object, namespace: str, operation: str, function: Any, key: Any) -> None:
    """Notes a function with a default operation. Raises ValueError if it is a second one."""
    definition, template = _Definition(function), _template_of(key)
    with _lock:
        # Each test has its own cluster in memory, and often its own function of a usual name.
        functions: _Functions = getattr(transport, "_guarded_functions", _functions_of_real_clusters)
        known = functions.setdefault((namespace, operation), {})
        earlier = known.get(template)
        if earlier and not definition.repeats(earlier):
            raise ValueError(f"{definition} has the same operation {operation!r} and the same key as {earlier}, so one would be skipped and get the "
                             "other's result. Give a new function its own key prefix. If both have already run, and never get the same key, set "
                             f"operation={operation!r} on one of them: that keeps its records")
        if not earlier:
            _warn_if_keys_can_meet(operation, definition, template, known)
        known[template] = definition
        for remembered, limit in (known, _MAX_TEMPLATES_PER_OPERATION), (functions, _MAX_OPERATIONS):
            if len(remembered) > limit:
                del remembered[next(iter(remembered))]  # type: ignore[arg-type]


def _warn_if_keys_can_meet(operation: str, definition: _Definition, template: Hashable, known: dict[Hashable, _Definition]) -> None:
    """Whether two different templates ever form one key depends on the arguments."""
    prefix = _prefix_of(template)
    for other_template, other in known.items():
        other_prefix = _prefix_of(other_template)
        if (prefix.startswith(other_prefix) or other_prefix.startswith(prefix)) and not definition.repeats(other):
            warn_once("%s and %s both have the operation %r. If they form the same key, one is skipped and gets the other's result. Give a new "
                      "function its own key prefix. If their keys never meet, set operation=%r on one", str(other), str(definition), operation, operation)
            return


def _template_of(key: str | Callable[..., str]) -> Hashable:
    """Returns what two keys have in common if they are certainly formed in the same way."""
    key = getattr(key, "_onced_template", key)
    if isinstance(key, str):
        return key
    if inspect.isfunction(key) and not (key.__closure__ or key.__defaults__ or key.__kwdefaults__):
        code = key.__code__
        return code.co_code, code.co_consts, code.co_names, tuple(id(key.__globals__.get(name)) for name in code.co_names)
    return key if isinstance(key, Hashable) else object()


def _prefix_of(template: Hashable) -> str:
    return template.partition("{")[0] if isinstance(template, str) else ""


def _code_inside(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from _code_inside(constant)
