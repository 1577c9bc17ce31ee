"""Finds the leader's endpoint, by the rules of docs/code/write-a-client.md. A write that goes
there saves the hop through a follower."""

from __future__ import annotations

from collections.abc import Awaitable, Mapping, Sequence
from time import monotonic
from typing import Callable, Optional
from urllib.parse import urlsplit

ASK_TIMEOUT = 1.0  # seconds that an endpoint has to say whether it leads
_FIRST_PAUSE, _LONGEST_PAUSE = 1.0, 30.0  # between searches; it doubles while they find nothing
_SHUN = 30.0  # seconds for which an endpoint that gave no answer is not asked
_FORWARDED = 8  # writes that pass a follower before a search
_DETOUR = 0.005  # seconds that the leader may be further away: replays are best at the nearest node
_SAMPLES = 5  # on a busy machine a single round trip says little

#: Returns whether an endpoint leads, or None if it does not answer, and the seconds that this took.
Ask = Callable[[str], Awaitable[tuple[Optional[bool], float]]]


class Leader:
    """Threads share it without a lock, which a fork could copy while it is held. A race
    costs at most a search or a hop."""

    def __init__(self, given: Sequence[str]) -> None:
        self.endpoint: str | None = None  #: where writes go first
        self._given = given
        self._members: Mapping[str, str] = {}  # ids by endpoint, as the cluster lists them
        self._names: dict[str, str] = {}  # ids by endpoint, as they answered last
        self._varies: set[str] = set()  # endpoints that have answered as different nodes
        self._shunned: dict[str, float] = {}  # until when
        self._forwarded, self._search_at, self._pause = 0, 0.0, _FIRST_PAUSE

    def heard(self, base: str, name: str) -> None:
        """Notes which node has answered at an endpoint."""
        if self._names.get(base, name) != name:
            self._varies.add(base)
        self._names[base] = name

    def listed(self, members: Mapping[str, str]) -> None:
        self._members = members
        if self.endpoint not in members and self.endpoint not in self._given:
            self.endpoint = None

    def drop(self, base: str) -> None:
        if self.endpoint == base:
            self.endpoint = None

    def shun(self, base: str) -> None:
        self._shunned[base] = monotonic() + _SHUN

    def candidates(self, base: str, leader: str) -> list[str]:
        """Counts a write that the preferred endpoint has forwarded. Returns where to search,
        if that is due."""
        self._forwarded += 1
        now, members = monotonic(), self._members
        if self._forwarded < _FORWARDED or now < self._search_at or self.endpoint or self._balancer(base):
            return []
        if base in members:
            peers = [other for other, name in members.items() if name == leader]
        else:  # it may be a balancer, which must not be bypassed
            peers = [other for other in self._given if other not in members]
        found = [other for other in peers if other != base and self._usable(other)]
        self._forwarded = 0
        if found:
            self._search_at = now + _LONGEST_PAUSE  # not a flag, because no search survives a fork
        return found

    async def search(self, preferred: str, candidates: Sequence[str], ask: Ask) -> None:
        for base in candidates:
            if await _leads_nearby(base, preferred, ask) and self._usable(base) and not self._balancer(preferred):
                self.endpoint, self._pause = base, _FIRST_PAUSE
                break
        self._forwarded, self._search_at = 0, monotonic() + self._pause
        self._pause = min(2 * self._pause, _LONGEST_PAUSE)

    def _balancer(self, base: str) -> bool:
        return bool(urlsplit(base).path) or base in self._varies and self._members.get(base) != self._names[base]

    def _usable(self, base: str) -> bool:
        known = base in self._members or base in self._given
        return known and not self._balancer(base) and self._shunned.get(base, 0.0) <= monotonic()


async def _leads_nearby(base: str, preferred: str, ask: Ask) -> bool:
    leads, _ = await ask(base)  # this one also connects
    near = ASK_TIMEOUT
    for _ in range(_SAMPLES):
        if not leads:
            break
        near = min(near, (await ask(preferred))[1])
        leads, far = await ask(base)
        if leads and far <= near + _DETOUR:
            return True
    return False
