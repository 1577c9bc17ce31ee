"""G7: what settles the key."""

from __future__ import annotations

import time

from harness.check import check
from harness.expect import equal, eventually, fresh, refused, replays, require
from harness.guard import SHORT_LEASE
from harness.handler import Plan, own_refusal
from harness.trial import Trial

STATUSES = {
    "committed": (200, 202, 302),
    "failed": (400, 404, 422),
    "uncertain": (401, 403, 408, 409, 425, 429, 500, 503),
}


def retry_finds(t: Trial, outcome: str) -> None:
    t.becomes(outcome)
    again = t.send()
    t.ran(2 if outcome == "released" else 1)
    if outcome == "uncertain":
        refused(again, 409, "idempotency_uncertain")
    elif outcome == "released":
        replays(t.send(), fresh(again))
    else:
        require(again.replayed, f"got {again}, want a replay")


@check("G7", {str(code): (code, outcome) for outcome, codes in STATUSES.items() for code in codes})
def status(t: Trial, code: int, outcome: str) -> None:
    t.plan(Plan(code), Plan())
    told = fresh(t.send(), code).header("Onced-Outcome")
    if told != "unrecorded":  # the cluster was slow, and the guard records it in the background
        equal("Onced-Outcome", told, outcome)
    retry_finds(t, outcome)


@check("G7")
def only_a_refused_caller_unbinds_the_key(t: Trial) -> None:
    t.plan(own_refusal(401), own_refusal(429))
    fresh(t.send(body=b"[1]"), 401)
    fresh(t.send(body=b"[2]"), 429)
    refused(t.send(body=b"[3]"), 422, "idempotency_key_conflict")


@check("G7", {
    "raises": (Plan(do="raise"), "uncertain"),
    "raises in the middle of its answer": (Plan(do="raise-midway"), "uncertain"),
    "throws a 404": (Plan(404, do="throw"), "failed"),
    "throws a 403": (Plan(403, do="throw"), "uncertain"),
}, setup="short lease")
def handler(t: Trial, plan: Plan, outcome: str) -> None:
    t.plan(plan, Plan())
    first = t.send()
    require(first.status // 100 != 2, f"the first caller got {first}")
    retry_finds(t, outcome)


@check("G7", {
    "NotStarted": (Plan(do="not-started"), "released"),
    "Failed": (Plan(do="failed"), "failed"),
    "NotStarted that was caught": (Plan(500, do="caught"), "uncertain"),
    "NotStarted of a nested call": (Plan(do="nested"), "uncertain"),
}, only="middleware")
def verdict(t: Trial, plan: Plan, outcome: str) -> None:
    handler(t, plan, outcome)


@check("G7", only="middleware")
def handler_reads_its_attempt(t: Trial) -> None:
    t.plan(own_refusal(429), Plan())
    t.send()
    t.send()
    t.send(path="/bare/pay", key=None)
    equal("attempts", [run.attempt or None for run in t.runs], [1, 2, None])


@check("G7", {
    "added": (308, "/guarded/pay", "/guarded/pay/", ""),
    "dropped": (307, "/guarded/pay/", "/guarded/pay", ""),
    "with a query": (307, "/guarded/pay?a=1", "/guarded/pay/?a=1", ""),
    "in a whole URL": (307, "/guarded/pay", "/guarded/pay/", "http://shop.test"),
})
def redirect_for_a_slash(t: Trial, code: int, path: str, target: str, origin: str) -> None:
    t.plan(Plan(code, [("Location", origin + target)]), Plan())
    host = {"Host": "shop.test"}
    fresh(t.send(path=path, headers=host), code)
    first = fresh(t.send(path=target, headers=host))
    replays(t.send(path=path, headers=host), first)
    t.ran(2)


@check("G7")
def permanent_redirect_for_a_slash(t: Trial) -> None:
    """Clients follow a 301 with GET, so a handler may send it after its effect."""
    t.plan(Plan(301, [("Location", "/guarded/pay/")]), Plan())
    fresh(t.send(), 301)
    retry_finds(t, "committed")
    refused(t.send(path="/guarded/pay/"), 422, "idempotency_key_conflict")
    t.ran(1)


@check("G7", {
    "303": (303, "/guarded/pay/"),
    "another path": (307, "/guarded/thanks"),
    "another query": (307, "/guarded/pay/?done=1"),
    "another host": (307, "http://bank.test/guarded/pay/"),
    "the same path": (308, "/guarded/pay"),
})
def other_redirect(t: Trial, code: int, location: str) -> None:
    t.plan(Plan(code, [("Location", location)]))
    fresh(t.send(), code)
    retry_finds(t, "committed")


@check("G7", {"file": "file", "stream": "stream"}, setup="short lease", waits=True)
def nobody_is_left_to_read_the(t: Trial, do: str) -> None:
    t.plan(Plan(200, do=do))
    t.hold().close()
    refused(t.duplicate(), 409, "idempotency_in_flight")
    t.script.release()
    outcome = t.settled()
    require(outcome in ("committed", "uncertain"), f"the key is {outcome}")
    retry_finds(t, outcome)


@check("G7", setup="short lease", waits=True)
def late_answer_after_a_hang_up(t: Trial) -> None:
    t.hold().close()
    time.sleep(2.5 * SHORT_LEASE)
    equal("status of a duplicate", t.duplicate().status, 409)
    t.script.release()
    eventually(lambda: t.record()["status"] == "committed", "the answer was not recorded")
    retry_finds(t, "committed")


@check("G7", waits=True)
def hang_up_where_lapsed_keys_rerun(t: Trial) -> None:
    t.start(t.namespace(caller="none", onLeaseExpiry="rerun", lease=f"{SHORT_LEASE}s", maxLease=f"{SHORT_LEASE}s"))
    late_answer_after_a_hang_up(t)
