"""Warns of functions that get the same operation from their names, and so can replay each other."""

from __future__ import annotations

import functools
import inspect
from typing import Any

from ._log import warn_once

_MAX_OPERATIONS = 10_000  # operations that are remembered
_MAX_FUNCTIONS_PER_OPERATION = 100  # functions with one operation

#: by namespace and operation: where each function is defined, and the text that all its keys begin with
_functions: dict[tuple[str, str], set[tuple[str, str]]] = {}


def warn_of_namesake(namespace: str, operation: str, function: Any, key: Any) -> None:
    """Notes a function with a default operation. It warns if another has the same, unless their keys must differ."""
    if len(_functions) >= _MAX_OPERATIONS:
        _functions.clear()
    known = _functions.setdefault((namespace, operation), set())
    location, prefix = _function_name_and_location(function), key.partition("{")[0] if isinstance(key, str) else ""
    if (location, prefix) in known or len(known) >= _MAX_FUNCTIONS_PER_OPERATION:
        return
    for other, other_prefix in sorted(known):
        if other != location and (prefix.startswith(other_prefix) or other_prefix.startswith(prefix)):
            warn_once("%s and %s both have the operation %r. With the same key and arguments, one is skipped and gets the other's result. Give a new "
                      "function its own key prefix. If their keys never meet, set operation= and former_operations=[%r]", other, location, operation, operation)
            break
    known.add((location, prefix))


def _function_name_and_location(function: Any) -> str:
    while isinstance(function, functools.partial):
        function = function.func
    owner = getattr(function, "__self__", None)
    function = inspect.unwrap(function)
    code = getattr(function, "__code__", None)
    name = getattr(function, "__qualname__", type(function).__qualname__)
    if code is None:
        return f"{getattr(function, '__module__', None)}.{name}"
    if owner is not None and not isinstance(owner, type):  # two classes may inherit one method
        name = f"{type(owner).__qualname__}.{function.__name__}"
    return f"{name} ({code.co_filename}:{code.co_firstlineno})"
