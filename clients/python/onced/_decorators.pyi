# What a wrapped function returns, for type checkers. The first overload that fits counts.
# If an Any makes several fit, the one that returns Any keeps mypy from calling the function untyped.
# They overlap on purpose; tests/return_types.py checks them.
# mypy: ignore-errors

from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from enum import Enum
from typing import Any, ClassVar, ParamSpec, Protocol, TypeAlias, TypeVar, overload
from uuid import UUID

class _Dataclass(Protocol):
    __dataclass_fields__: ClassVar[dict[str, Any]]

class _PydanticModel(Protocol):
    @classmethod
    def parse_obj(cls, obj: Any) -> Any: ...

_DataclassOrModel: TypeAlias = _Dataclass | _PydanticModel
_ChangedByRecording: TypeAlias = _DataclassOrModel | UUID | Enum | tuple[object, ...]

_P = ParamSpec("_P")
_T = TypeVar("_T")
_T_co = TypeVar("_T_co", covariant=True)

class Blocking(Protocol):
    def close(self) -> None: ...

class Awaiting(Protocol):
    async def close(self) -> None: ...

class Converted(Protocol[_T_co]):
    def __call__(self, function: Callable[_P, object], /) -> Callable[_P, _T_co]: ...

class AsyncConverted(Protocol[_T_co]):
    def __call__(self, function: Callable[_P, Awaitable[object]], /) -> Callable[_P, Coroutine[Any, Any, _T_co]]: ...

class Recorded(Protocol):
    @overload
    def __call__(self, function: Callable[_P, None], /) -> Callable[_P, None]: ...
    @overload
    def __call__(self, function: Callable[_P, UUID], /) -> Callable[_P, str]: ...
    @overload
    def __call__(self, function: Callable[_P, tuple[object, ...]], /) -> Callable[_P, Sequence[Any]]: ...
    @overload
    def __call__(self, function: Callable[_P, _DataclassOrModel], /) -> Callable[_P, dict[str, Any]]: ...
    @overload
    def __call__(self, function: Callable[_P, _DataclassOrModel | None], /) -> Callable[_P, dict[str, Any] | None]: ...
    @overload
    def __call__(self, function: Callable[_P, Sequence[_DataclassOrModel]], /) -> Callable[_P, list[dict[str, Any]]]: ...
    @overload
    def __call__(self, function: Callable[_P, _ChangedByRecording | Sequence[_ChangedByRecording] | Mapping[Any, _ChangedByRecording] | None], /) -> Any: ...
    @overload
    def __call__(self, function: Callable[_P, _T], /) -> Callable[_P, _T]: ...

class AsyncRecorded(Protocol):
    @overload
    def __call__(self, function: Callable[_P, Awaitable[None]], /) -> Callable[_P, Coroutine[Any, Any, None]]: ...
    @overload
    def __call__(self, function: Callable[_P, Awaitable[UUID]], /) -> Callable[_P, Coroutine[Any, Any, str]]: ...
    @overload
    def __call__(self, function: Callable[_P, Awaitable[tuple[object, ...]]], /) -> Callable[_P, Coroutine[Any, Any, Sequence[Any]]]: ...
    @overload
    def __call__(self, function: Callable[_P, Awaitable[_DataclassOrModel]], /) -> Callable[_P, Coroutine[Any, Any, dict[str, Any]]]: ...
    @overload
    def __call__(self, function: Callable[_P, Awaitable[_DataclassOrModel | None]], /) -> Callable[_P, Coroutine[Any, Any, dict[str, Any] | None]]: ...
    @overload
    def __call__(self, function: Callable[_P, Awaitable[Sequence[_DataclassOrModel]]], /) -> Callable[_P, Coroutine[Any, Any, list[dict[str, Any]]]]: ...
    @overload
    def __call__(self, function: Callable[_P, Awaitable[_ChangedByRecording | Sequence[_ChangedByRecording] | Mapping[Any, _ChangedByRecording] | None]], /) -> Any: ...
    @overload
    def __call__(self, function: Callable[_P, Awaitable[_T]], /) -> Callable[_P, Coroutine[Any, Any, _T]]: ...

