"""Finds out whether an error was certainly raised before a handler started, as one of authentication is.
That it has not passed through the handler is not enough: a decorator may call another service afterwards."""

from __future__ import annotations

import ast
import functools
import linecache
import traceback
from types import CodeType, FrameType
from typing import Any

#: the functions, by module and name, in which frameworks run code only before the handler
_PRE_HANDLER_FUNCTIONS = frozenset((
    ("fastapi.dependencies.utils", "solve_dependencies"), ("flask.app", "preprocess_request"),
))
_MAX_DECORATORS = 32


def was_raised_before_handler(error: BaseException, handler: Any) -> bool:
    layers = [handler]
    while hasattr(layers[-1], "__wrapped__") and len(layers) <= _MAX_DECORATORS:
        layers.append(layers[-1].__wrapped__)
    codes = [getattr(layer, "__code__", None) for layer in layers]
    before = False
    for frame, line in traceback.walk_tb(error.__traceback__):
        if frame.f_code is codes[-1]:
            return False
        if (frame.f_globals.get("__name__"), frame.f_code.co_name) in _PRE_HANDLER_FUNCTIONS:
            return True
        if frame.f_code in codes:  # the innermost decorator decides
            before = _is_line_before_wrapped_call(frame, line, layers)
    return before


def _is_line_before_wrapped_call(frame: FrameType, line: int, layers: list[Any]) -> bool:
    """Reports whether a line of a decorator is above the first statement that names the function inside.
    A loop or a block counts as one statement."""
    inner = {name for name, value in frame.f_locals.items() if any(value is layer for layer in layers)}
    for statement in _parse_function_body(frame.f_code):
        if any(isinstance(node, ast.Name) and node.id in inner for node in ast.walk(statement)):
            return line < statement.lineno
    return False


@functools.lru_cache(maxsize=256)
def _parse_function_body(code: CodeType) -> list[ast.stmt]:
    """Returns the body of a function, or nothing if its source cannot be read."""
    try:
        module = ast.parse("".join(linecache.getlines(code.co_filename)))
    except (SyntaxError, ValueError):
        return []
    for node in ast.walk(module):
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)) and node.name == code.co_name:
            first = node.decorator_list[0] if node.decorator_list else node
            if first.lineno == code.co_firstlineno:
                return node.body
    return []
