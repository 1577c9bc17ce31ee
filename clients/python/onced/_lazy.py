"""Results whose work is still to come: coroutines, futures and generators.

The caller gets one of the same kind. The key is settled when that ends, without a response.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import inspect
import weakref
from typing import Any, AsyncGenerator, Callable, ContextManager, Coroutine, Generator, Optional, Protocol


class HeldClaim(Protocol):
    """What lazy work needs of its claim."""

    def running(self) -> ContextManager[None]: ...

    async def end(self, error: Optional[BaseException]) -> None: ...

    def stop(self) -> None: ...


def is_lazy(value: Any, any_awaitable: bool = True) -> bool:
    """Reports whether a result stands for work that has not ended. In asyncio programs some
    finished results can be awaited too, such as the rows of an ORM."""
    if type(value) in (dict, str, list, int, type(None)):
        return False
    kinds = (Coroutine, Generator, AsyncGenerator, asyncio.Future, concurrent.futures.Future, map, filter)
    return isinstance(value, kinds) or any_awaitable and inspect.isawaitable(value)


def follow(value: Any, hold: HeldClaim, world: Any) -> Any:
    """Returns what the caller gets in place of a lazy result."""
    submit = world.submitter()
    if isinstance(value, (asyncio.Future, concurrent.futures.Future)):
        value.add_done_callback(lambda done: submit(hold.end(asyncio.CancelledError() if done.cancelled() else done.exception())))
        return value
    wrapper: Any
    if inspect.isawaitable(value):
        wrapper = _await_then_settle(value, hold, world)
    elif isinstance(value, AsyncGenerator):
        wrapper = _async_iterate_then_settle(value, hold, world)
    else:
        wrapper = _iterate_then_settle(value, hold, submit)
    # If it is dropped before it starts, the lease ends. The function may have done a part.
    weakref.finalize(wrapper, hold.stop).atexit = False
    return wrapper


async def _await_then_settle(value: Any, hold: HeldClaim, world: Any) -> Any:
    try:
        with hold.running():
            result = await value
    except BaseException as e:
        await world.finish(hold.end(e))
        raise
    await world.finish(hold.end(None))
    return result


async def _async_iterate_then_settle(value: Any, hold: HeldClaim, world: Any) -> AsyncGenerator[Any, Any]:
    try:
        sent = None
        while True:
            sent = yield await value.asend(sent)
    except StopAsyncIteration:
        await world.finish(hold.end(None))
    except BaseException as e:
        await world.finish(hold.end(e))
        await value.aclose()
        raise


def _iterate_then_settle(value: Any, hold: HeldClaim, submit: Callable[[Any], Any]) -> Generator[Any, Any, Any]:
    try:
        result = yield from value
    except BaseException as e:
        submit(hold.end(e))
        raise
    submit(hold.end(None))
    return result
