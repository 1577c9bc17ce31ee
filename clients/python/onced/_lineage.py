"""Keeps a client to one cluster. In another, a settled key would be new, and would run again."""

from __future__ import annotations

import re

HEADER = "Onced-Lineage"


class WrongCluster(Exception):
    """A response came from another cluster."""


class Lineage:
    """The lineage that was configured, or else the first that a response named."""

    def __init__(self, setting: str | None) -> None:
        if setting and not re.fullmatch(r"[A-Za-z0-9._-]{1,64}", setting):
            raise ValueError(f'lineage: {setting!r} is not a lineage. Use the id that onced status shows, or "any"')
        self._check_enabled, self._configured = setting != "any", bool(setting)
        #: The header for requests. A dict, because setdefault is atomic.
        self.header: dict[str, str] = {HEADER: setting} if setting and self._check_enabled else {}

    def check(self, node: str, theirs: str | None) -> None:
        """Raises WrongCluster for a response of another lineage. A proxy or a starting node names none."""
        if theirs and self._check_enabled and (ours := self.header.setdefault(HEADER, theirs)) != theirs:
            remedy = "set lineage or ONCED_LINEAGE to the new id" if self._configured else "restart this program"
            raise WrongCluster(f"{node} belongs to another cluster: its lineage is {theirs}, and this client's is {ours}. "
                               f"Check the endpoints. If the cluster was replaced on purpose, {remedy}")
