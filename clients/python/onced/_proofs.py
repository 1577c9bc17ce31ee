"""Keeps calls away from discovered addresses that this client cannot reach.

Behind a balancer, a firewall may drop everything that is sent to the nodes' own addresses. So a
call uses such an address only if it responded the last time. The others are pinged in the
background when a try has failed.
"""

from __future__ import annotations

from collections.abc import Iterable

PROOF_TIMEOUT = 2.0  # seconds that an address has to respond
_PING_RETRY_DELAY = 0.5  # seconds between a failed ping and the next


class Proofs:
    """Tracks which addresses have responded. It keeps deadlines and not flags, because a fork or the end of a loop can lose a ping."""

    def __init__(self) -> None:
        self.proven: set[str] = set()
        self._pings: dict[str, tuple[float, bool]] = {}  # when the ping ends, and whether it still runs

    def begin(self, addresses: Iterable[str], now: float) -> list[str]:
        """Returns the addresses that are to be pinged now."""
        due = [endpoint for endpoint in addresses
               if endpoint not in self.proven and (endpoint not in self._pings or now >= self._pings[endpoint][0] + _PING_RETRY_DELAY)]
        self._pings.update(dict.fromkeys(due, (now + PROOF_TIMEOUT, True)))
        return due

    def ended(self, endpoint: str, now: float) -> None:
        if endpoint in self.proven:
            self._pings.pop(endpoint, None)
        else:
            self._pings[endpoint] = (now, False)

    def pending(self, now: float) -> bool:
        return any(runs and now < ends for ends, runs in self._pings.copy().values())
