"""What a guard knows of its namespace, and the rule by which both tell callers apart."""

from __future__ import annotations

import contextlib
import json
import logging
import time
from typing import Any, Dict, NamedTuple, Optional, Tuple

from .._hold import Cluster
from .._http import Answer, Unreadable
from .._log import warn_once
from ..errors import Refused

_REFRESH_INTERVAL = 30.0  # seconds after which a policy is read again
_DO_NOT_MOVE = "Only a new service may take a namespace of its own. Do not move one that has served requests: its retries would run again"


class NamespacePolicy(NamedTuple):
    epoch: int
    rule: str  #: "function", "none", or "" if callers share their keys
    former_rules: Tuple[str, ...]  #: earlier rules that still have records
    limit: int  #: maxResponseBytes


class Policies:
    """Keeps the last policy for as long as no newer one can be read. That is safe, because the
    cluster refuses a key that was formed by another epoch's rule."""

    def __init__(self, cluster: Cluster, rule: str) -> None:
        self._cluster, self._rule = cluster, rule
        self._cached: Optional[NamespacePolicy] = None
        self._fetched_at = 0.0

    async def get(self) -> NamespacePolicy:
        cached = self._cached
        if cached is None:
            return await self._fetch_check_and_cache_policy()
        if time.monotonic() - self._fetched_at > _REFRESH_INTERVAL:
            self._fetched_at = time.monotonic()
            with contextlib.suppress(RuntimeError):  # no thread can be started
                self._cluster.world.start(self._refetch_policy_or_warn())
        return cached

    def forget(self, policy: NamespacePolicy) -> None:
        if self._cached == policy:
            self._cached = None

    async def _refetch_policy_or_warn(self) -> None:
        try:
            await self._fetch_check_and_cache_policy()
        except Refused as e:
            warn_once("the policy of namespace %s cannot be read again, and the last one is used: %s", self._cluster.nodes.namespace, e.code)

    async def _fetch_check_and_cache_policy(self) -> NamespacePolicy:
        namespace = await self._cluster.namespace()
        if not namespace["policy"].get("caller"):
            namespace = await self._set_caller_rule_if_safe(namespace)

        name, rule, former_rules = namespace["name"], namespace["policy"].get("caller") or "", tuple(namespace.get("formerCallers") or ())
        foreign = [other for other in (rule, *former_rules) if other not in ("", "none", self._rule)]
        differs = rule not in ("", self._rule)
        if foreign:
            warn_once('namespace %s names records by the caller rule "%s", so this service with "%s" would run their retries again. '
                      "Serve it by that rule while it has such records. %s", name, foreign[0], self._rule, _DO_NOT_MOVE, level=logging.ERROR)
        elif differs:  # beside foreign records, the command would only stop the guards that wrote them
            warn_once('namespace %s tells callers apart by "%s", and this service by "%s". %s. '
                      "Serve it by the namespace's rule, or if all its guards can follow this one: onced ns set %s --caller %s",
                      name, rule, self._rule, _DO_NOT_MOVE, name, self._rule, level=logging.ERROR)
        if foreign or differs:
            raise Refused("idempotency_unavailable", "the service and its namespace identify callers in different ways; nothing was run")
        if not rule:
            warn_once("namespace %s has no caller rule, and this service may not set one, so callers share their keys. "
                      "If all its guards can follow the rule: onced ns set %s --caller %s", name, name, self._rule)

        policy = NamespacePolicy(namespace["callerEpoch"], rule, former_rules, namespace["policy"].get("maxResponseBytes", 1 << 16))
        self._cached, self._fetched_at = policy, time.monotonic()
        return policy

    async def _set_caller_rule_if_safe(self, namespace: Dict[str, Any]) -> Dict[str, Any]:
        """Writes the rule, unless another guard may serve by the empty one. A gateway would
        stop at "function", and would show responses to all callers at "none"."""
        if namespace.get("callerInUse"):
            return namespace
        try:
            if self._rule == "function" or "callerInUse" in namespace and await self._is_namespace_empty():
                return await self._cluster.namespace({"caller": self._rule}, namespace["version"])
        except Refused as e:
            if e.code not in ("idempotency_stale_version", "forbidden"):
                raise
        return await self._cluster.namespace()  # another instance may have been first

    async def _is_namespace_empty(self) -> bool:
        def is_empty_record_page(response: Answer) -> bool:
            try:
                page = json.loads(response.body)
                return not page["records"] and not page.get("nextCursor")
            except (ValueError, KeyError, TypeError):
                raise Unreadable("the response is not a list of records") from None

        return await self._cluster.nodes.call("records?limit=1", {}, time.monotonic() + self._cluster.budget, is_empty_record_page, method="GET")
