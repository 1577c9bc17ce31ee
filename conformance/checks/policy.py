"""G9: who changes the caller rule. G10: replays without a quorum."""

from __future__ import annotations

import time

from harness.check import check
from harness.cluster import Relay
from harness.expect import equal, eventually, fresh, refused, replays, require
from harness.trial import Trial
from harness.wire import finish, serving

POLICY_AGE = 30  #: seconds for which the guards trust a policy without asking again


@check("G9", {"none": "none", "function": "user"}, only="middleware")
def neighbour_serves_by_the_empty_rule(t: Trial, caller: str) -> None:
    namespace = t.namespace()
    namespace.call("POST", "/reserve", {"key": "of-a-gateway", "operation": "POST /", "request": {}, "callerEpoch": namespace.call("GET")["callerEpoch"]})
    t.start(namespace, CALLER=caller)
    first = fresh(t.send())
    replays(t.send(), first)
    equal("caller rule", namespace.caller_rule(), "")
    if caller == "user":
        refused(t.send(user="bob"), 422, "idempotency_other_credentials")
        remedy = f"ns set {namespace.name}"
        eventually(lambda: remedy in t.service.process.log(), f"no warning says {remedy}", 2)
        equal("warnings", t.service.process.log().count(remedy), 1)
        namespace.set(caller="function")
        replays(t.send(), first)
    t.ran(1)


@check("G9")
def rule_changes_during_a_request(t: Trial) -> None:
    namespace = t.namespace()
    t.start(namespace, CALLER="user")
    connection = t.hold()
    require(namespace.caller_rule(), "an unused namespace did not get the guard's rule")
    namespace.set(caller="none")
    other = t.another()
    refused(other.send(busy=()), 503, "idempotency_unavailable")
    other.ran(0)
    equal("caller rule", namespace.caller_rule(), "none")
    t.script.release()
    fresh(finish(connection))
    t.becomes("committed", "alice")
    require({"body", "bodyBase64"} & t.record("alice")["response"].keys(), "the answer was recorded without its body")
    t.ran(1)


@check("G10", waits=True)
def no_quorum(t: Trial) -> None:
    relay = Relay(t.guard.bench.endpoint)
    t.start(t.namespace(caller="none"), ONCED_ENDPOINTS=t.enter_context(serving(relay)))
    first = fresh(t.send())
    t.becomes("committed")
    relay.only_replay = t.key
    time.sleep(POLICY_AGE + 1)
    replays(t.send(), first)
    other = t.another()
    refused(other.send(busy=()), 503, "idempotency_unavailable")
    other.ran(0)
    replays(t.send(), first)
    relay.only_replay = None
    fresh(other.send())
    t.ran(1)
