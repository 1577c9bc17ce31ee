"""Redrive: a retry runs an uncertain key again, under the same effect id."""

from __future__ import annotations

import re

from harness.check import check
from harness.expect import equal, fresh, refused, replays, require
from harness.handler import Plan, own_refusal
from harness.trial import Trial


def effect_ids(t: Trial) -> list[str]:
    ids = [(run.header("Idempotency-Key") if t.guard.proxy else run.effect_id) or "" for run in t.runs]
    require(all(re.fullmatch("[0-9a-f]{32}", one) for one in ids), f"these are no effect ids: {ids}")
    return ids


@check("redrive", setup="redrive", waits=True)
def until_there_is_an_outcome(t: Trial) -> None:
    t.plan(Plan(500), Plan(do="raise"), Plan())
    require(fresh(t.send(), 500).header("Retry-After"), "the answer in doubt has no Retry-After")
    t.ran(1)
    refused(t.send(body=b"[]"), 422, "idempotency_key_conflict")
    t.send()
    first = fresh(t.send())
    replays(t.send(), first)
    t.ran(3)
    equal("different effect ids", len(set(effect_ids(t))), 1)


@check("redrive", setup="redrive")
def each_effect_has_its_own_id(t: Trial) -> None:
    t.plan(own_refusal(429), Plan())
    for user, key in ("alice", "@"), ("alice", "@"), ("bob", "@"), ("alice", "@-2"):
        t.send(user=user, key=key)
    released, *others = effect_ids(t)
    equal("the effect id after a release", others[0], released)
    equal("different effect ids", len(set(others)), 3)


@check("redrive", {
    **{str(status): (Plan(status), "uncertain") for status in (303, 401, 402, 404, 429)},
    "a redirect for a slash": (Plan(307, [("Location", "/guarded/pay/")]), "uncertain"),
    "a failure that the receiver replays": (Plan(402, [("Idempotent-Replayed", "true")]), "failed"),
    "a 429 that the receiver replays": (Plan(429, [("Idempotent-Replayed", "true")]), "uncertain"),
}, setup="redrive", waits=True)
def second_answer(t: Trial, plan: Plan, outcome: str) -> None:
    t.plan(Plan(500), plan)
    fresh(t.send(), 500)
    t.send()
    t.ran(2)
    t.becomes(outcome, "alice")


@check("redrive", {"NotStarted": "not-started", "Failed": "failed"}, setup="redrive", waits=True, only="middleware")
def second_verdict(t: Trial, do: str) -> None:
    second_answer(t, Plan(do=do), "uncertain")


@check("redrive", setup="redrive")
def both_attempts_must_declare_it(t: Trial) -> None:
    declaring = t.service
    t.start(declaring.namespace, CALLER="user")
    for first, second in (declaring, t.service), (t.service, declaring):
        trial = t.another()
        trial.plan(Plan(500))
        fresh(trial.send(to=first), 500)
        refused(trial.send(to=second), 409, "idempotency_uncertain")
        trial.ran(1)


@check("redrive", setup="redrive")
def handler_gets_the_key_of_the_record(t: Trial) -> None:
    fresh(t.send(headers={"Onced-Record": "forged"}))
    equal("Onced-Record", t.runs[0].header("Onced-Record"), t.record("alice")["key"])


@check("redrive")
def no_key_of_a_record_without_redrive(t: Trial) -> None:
    fresh(t.send(headers={"Onced-Record": "forged"}))
    equal("Onced-Record", t.runs[0].header("Onced-Record"), None)
