"""The promise itself: one run, whatever happens to callers, connections and the service."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor

from harness.check import check
from harness.cluster import Relay
from harness.expect import equal, fresh, refused, replays
from harness.guard import SHORT_LEASE
from harness.handler import Plan, own_refusal
from harness.trial import Trial
from harness.wire import finish, serving


@check("once", {method: method for method in ("POST", "PUT", "DELETE")})
def retry(t: Trial, method: str) -> None:
    first, again = fresh(t.send(method=method)), t.send(method=method)
    t.ran(1)
    replays(again, first)


@check("once")
def concurrent_duplicates(t: Trial) -> None:
    with ThreadPoolExecutor(8) as callers:
        answers = list(callers.map(lambda _: t.send(), range(8)))
    t.ran(1)
    equal("answers", {(answer.status, answer.body) for answer in answers}, {(201, answers[0].body)})


@check("once")
def caller_hangs_up(t: Trial) -> None:
    t.plan(Plan(body=b'"paid"'))
    t.hold().close()
    refused(t.duplicate(), 409, "idempotency_in_flight")
    t.script.release()
    again = t.send()
    t.ran(1)
    equal("the retry", (again.status, again.body), (201, b'"paid"'))


@check("once", setup="short lease", waits=True)
def handler_outlasts_its_lease(t: Trial) -> None:
    connection = t.hold()
    time.sleep(1.5 * SHORT_LEASE)
    refused(t.duplicate(), 409, "idempotency_in_flight")
    t.script.release()
    first = fresh(finish(connection))
    replays(t.send(), first)
    t.ran(1)


@check("once", setup="short lease", waits=True)
def service_is_killed(t: Trial) -> None:
    survivor = t.service
    t.start(survivor.namespace)
    t.hold()
    t.service.process.close()
    refused(t.send(to=survivor), 409, "idempotency_uncertain")
    t.ran(1)


@check("once")
def answers_of_the_cluster_are_lost(t: Trial) -> None:
    relay = Relay(t.guard.bench.endpoint, lose={"reserve", "release", "commit"})
    t.start(t.namespace(caller="none"), ONCED_ENDPOINTS=t.enter_context(serving(relay)))
    t.plan(own_refusal(429), Plan())
    fresh(t.send(), 429)
    first = fresh(t.send())
    replays(t.send(), first)
    t.ran(2)
    equal("calls that never came", relay.lose, set())
