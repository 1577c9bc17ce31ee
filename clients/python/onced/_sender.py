"""What leases, kept outcomes and unused claims need of their client."""

from __future__ import annotations

from typing import Any, Protocol

from ._nodes import Nodes
from ._results import Result


class ReserveAndSettleSender(Protocol):
    """Sends calls to a cluster, within a client's time limits."""

    nodes: Nodes
    world: Any
    budget: float
    settle_timeout: float

    async def settle(self, op: str, outcome: str, body: dict[str, Any], deadline: float) -> dict[str, Any]:
        """Sends a call that settles a key."""

    async def conclude(self, op: str, outcome: str, body: dict[str, Any], result: Result, deadline: float) -> bool:
        """Records an outcome, and returns whether it was sent whole."""
