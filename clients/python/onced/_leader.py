"""Finds the leader's endpoint, by the rules of clients/TUNING.md. A write that goes
there saves the hop through a follower."""

from __future__ import annotations

from collections.abc import Awaitable, Mapping, Sequence
from time import monotonic
from typing import Callable, Optional
from urllib.parse import urlsplit

ASK_TIMEOUT = 1.0  # seconds that an endpoint has to say whether it leads
_MIN_SEARCH_BACKOFF, _MAX_SEARCH_BACKOFF = 1.0, 30.0  # between searches; it doubles while they find nothing
_SKIP_UNRESPONSIVE_FOR = 30.0  # seconds for which an endpoint that did not respond is not pinged
_FORWARDED_WRITES_BEFORE_SEARCH = 8  # writes that pass a follower before a search
_MAX_EXTRA_LATENCY = 0.005  # seconds that the leader may be further away: replays are best at the nearest node
_PING_SAMPLES = 5  # on a busy machine a single round trip says little

#: Returns whether an endpoint leads, or None if it does not respond, and the seconds that this took.
PingEndpoint = Callable[[str], Awaitable[tuple[Optional[bool], float]]]


class Leader:
    """Threads share it without a lock, which a fork could copy while it is held. A race
    costs at most a search or a hop."""

    def __init__(self, configured: Sequence[str]) -> None:
        self.endpoint: str | None = None  #: where writes go first
        self._configured = configured
        self._members: Mapping[str, str] = {}  # ids by endpoint, as the cluster lists them
        self._node_ids: dict[str, str] = {}  # ids by endpoint, from their last responses
        self._multi_node_endpoints: set[str] = set()  # endpoints that have responded as different nodes
        self._skipped_until: dict[str, float] = {}  # until when
        self._forwarded_writes, self._search_at, self._backoff = 0, 0.0, _MIN_SEARCH_BACKOFF

    def heard(self, endpoint: str, node_id: str) -> None:
        """Notes which node has responded at an endpoint."""
        if self._node_ids.get(endpoint, node_id) != node_id:
            self._multi_node_endpoints.add(endpoint)
        self._node_ids[endpoint] = node_id

    def listed(self, members: Mapping[str, str]) -> None:
        self._members = members
        if self.endpoint not in members and self.endpoint not in self._configured:
            self.endpoint = None

    def drop(self, endpoint: str) -> None:
        if self.endpoint == endpoint:
            self.endpoint = None

    def shun(self, endpoint: str) -> None:
        self._skipped_until[endpoint] = monotonic() + _SKIP_UNRESPONSIVE_FOR

    def candidates(self, endpoint: str, leader: str) -> list[str]:
        """Counts a write that the preferred endpoint has forwarded. Returns where to search,
        if that is due."""
        self._forwarded_writes += 1
        now, members = monotonic(), self._members
        if self._forwarded_writes < _FORWARDED_WRITES_BEFORE_SEARCH or now < self._search_at or self.endpoint or self._is_load_balancer(endpoint):
            return []
        if endpoint in members:
            peers = [other for other, node_id in members.items() if node_id == leader]
        else:  # it may be a balancer, which must not be bypassed
            peers = [other for other in self._configured if other not in members]
        found = [other for other in peers if other != endpoint and self._is_usable_as_leader_endpoint(other)]
        self._forwarded_writes = 0
        if found:
            self._search_at = now + _MAX_SEARCH_BACKOFF  # not a flag, because no search survives a fork
        return found

    async def search(self, preferred: str, candidates: Sequence[str], ping: PingEndpoint) -> None:
        for endpoint in candidates:
            if (await _is_leader_as_near_as_preferred(endpoint, preferred, ping) and self._is_usable_as_leader_endpoint(endpoint)
                    and not self._is_load_balancer(preferred)):
                self.endpoint, self._backoff = endpoint, _MIN_SEARCH_BACKOFF
                break
        self._forwarded_writes, self._search_at = 0, monotonic() + self._backoff
        self._backoff = min(2 * self._backoff, _MAX_SEARCH_BACKOFF)

    def _is_load_balancer(self, endpoint: str) -> bool:
        return bool(urlsplit(endpoint).path) or endpoint in self._multi_node_endpoints and self._members.get(endpoint) != self._node_ids[endpoint]

    def _is_usable_as_leader_endpoint(self, endpoint: str) -> bool:
        known = endpoint in self._members or endpoint in self._configured
        return known and not self._is_load_balancer(endpoint) and self._skipped_until.get(endpoint, 0.0) <= monotonic()


async def _is_leader_as_near_as_preferred(endpoint: str, preferred: str, ping: PingEndpoint) -> bool:
    leads, _ = await ping(endpoint)  # this one also connects
    preferred_latency = ASK_TIMEOUT
    for _ in range(_PING_SAMPLES):
        if not leads:
            break
        preferred_latency = min(preferred_latency, (await ping(preferred))[1])
        leads, leader_latency = await ping(endpoint)
        if leads and leader_latency <= preferred_latency + _MAX_EXTRA_LATENCY:
            return True
    return False
