"""Finds out whether a route of FastAPI has a dependency that ends after the response, as the usual
session does that commits after its yield."""

from __future__ import annotations

import inspect
import sys
from typing import Any, Mapping

#: where FastAPI keeps such dependencies: from 0.118, and before 0.106. In between they end before the response.
_EXIT_STACK_SCOPE_KEYS = ("fastapi_inner_astack", "fastapi_astack")


def ends_after_response(scope: Mapping[str, Any]) -> bool:
    """It must be called from the application's send."""
    if "fastapi.routing" not in sys.modules:
        return False
    if "route" not in scope:
        scope = _find_route_scope_in_call_stack() or scope
    stack = next((scope[name] for name in _EXIT_STACK_SCOPE_KEYS if name in scope), None)
    if stack is None:
        return False
    if getattr(stack, "_exit_callbacks", True):
        return True
    # Behind middleware that runs the route in another task, the dependencies may be ending already.
    routes = (scope.get("route"), (scope.get("fastapi") or {}).get("effective_route_context"))
    return any(_has_request_scoped_yield_dependency(getattr(route, "dependant", None)) for route in routes)


def _find_route_scope_in_call_stack() -> Any:
    """Looks through the callers, because a middleware may have copied the scope."""
    frame: Any = sys._getframe()
    while frame:
        if frame.f_globals.get("__name__") in ("fastapi.routing", "starlette.routing") and "scope" in frame.f_code.co_varnames:
            return frame.f_locals.get("scope")
        frame = frame.f_back
    return None


def _has_request_scoped_yield_dependency(dependant: Any) -> bool:
    for dependency in getattr(dependant, "dependencies", ()):
        call = inspect.unwrap(dependency.call)
        generator = any(inspect.isgeneratorfunction(f) or inspect.isasyncgenfunction(f) for f in (call, type(call).__call__))
        if generator and getattr(dependency, "scope", None) in (None, "request") or _has_request_scoped_yield_dependency(dependency):
            return True
    return False
