"""How a check says what it expects."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator

from .wire import PATIENCE, Answer


class Broken(Exception):
    """The guard breaks a rule."""


class NotRun(Exception):
    """The check cannot be made for this guard."""


def require(holds: object, otherwise: str) -> None:
    if not holds:
        raise Broken(otherwise)


def equal(what: str, got: object, want: object) -> None:
    if got != want:
        raise Broken(f"{what}: got {got!r:.400}, want {want!r:.400}")


def eventually(holds: Callable[[], object], otherwise: str, patience: float = PATIENCE) -> None:
    deadline, pause = time.monotonic() + patience, 0.01
    while not holds():
        require(time.monotonic() < deadline, otherwise)
        time.sleep(pause)
        pause = min(2 * pause, 0.2)


def refused(answer: Answer, status: int, code: str) -> None:
    require((answer.status, answer.code) == (status, code), f"got {answer}, want {status} {code}")


def fresh(answer: Answer, status: int = 201) -> Answer:
    require(not answer.replayed, f"got a replay of {answer}, want a new run")
    require(answer.status == status, f"got {answer}, want {status} from the handler")
    return answer


def replays(again: Answer, first: Answer) -> None:
    require(again.replayed, f"got {again}, want a replay")
    equal("status of the replay", again.status, first.status)
    equal("body of the replay", again.body, first.body)
    for name in ("Location", "X-Receipt") + (("Content-Type",) if first.body else ()):
        equal(f"{name} of the replay", again.header(name), first.header(name))


@contextlib.contextmanager
def blaming(circumstance: str) -> Iterator[None]:
    try:
        yield
    except Broken as failure:
        raise Broken(f"{failure} ({circumstance})") from None
