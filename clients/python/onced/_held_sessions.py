"""Finds the sessions of SQLAlchemy that the arguments of a call hold, as a service or a unit of work does."""

import contextlib
import functools
import sys
from collections.abc import Iterable
from typing import Any

_DEPTH = 2  # as in self.orders.session
_MAX_MEMBERS = 100  # anything larger is data
_SCALARS = frozenset((str, int, float, bool, bytes, type(None)))
_SESSIONS = frozenset(("Session", "AsyncSession", "Connection", "AsyncConnection"))
_REGISTRIES = frozenset(("scoped_session", "async_scoped_session"))


def sessions_held_by(arguments: Iterable[Any]) -> list[Any]:
    """A session serves one task at a time, so its writes are those of the call. A driver's
    connection is left out: threads may share it under a lock, and their writes look the same."""
    if "sqlalchemy" not in sys.modules:
        return []
    sessions: dict[int, Any] = {}
    holders = [argument for argument in arguments if type(argument) not in _SCALARS and not _sqlalchemy_kind(type(argument))]  # type: ignore[arg-type]
    for _ in range(_DEPTH):
        members, holders = [member for holder in holders for member in _members_of(holder) if type(member) not in _SCALARS], []
        for member in members:
            kind = _sqlalchemy_kind(type(member))  # type: ignore[arg-type]
            if not kind:
                holders.append(member)
            elif kind in _SESSIONS or _has_session(member):
                sessions[id(member)] = member
    return list(sessions.values())


@functools.lru_cache(maxsize=1024)
def _sqlalchemy_kind(kind: type) -> str | None:
    names = (base.__name__ for base in kind.__mro__ if str(base.__module__).startswith("sqlalchemy."))
    return next((name for name in names if name in _SESSIONS or name in _REGISTRIES), None)


def _members_of(holder: Any) -> tuple[Any, ...]:
    """Runs no property, and loads no lazy object."""
    try:
        members = holder if type(holder) is dict else object.__getattribute__(holder, "__dict__")
        return tuple(members.values()) if len(members) <= _MAX_MEMBERS else ()
    except Exception:  # it has no attributes, or is a proxy without a target
        return ()


def _has_session(scoped: Any) -> bool:
    """A session that the client created would never be removed."""
    with contextlib.suppress(Exception):  # outside of its scope
        return bool(scoped.registry.has())
    return False
