"""Stripe's SDKs, with their own keys and retries, charge the service over a network that fails."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import replace
from urllib.parse import parse_qs

from harness.expect import blaming, equal, eventually, require
from harness.handler import Plan
from harness.trial import Trial
from harness.wire import Answer, Request, begin, exchange, serving


def cut_request(t: Trial, request: Request) -> Answer:
    exchange(t.service.url, replace(request, missing=3))
    return Answer()


def cut_while_charging(t: Trial, request: Request) -> Answer:
    t.script.may_answer.clear()
    with begin(t.service.url, request):
        eventually(lambda: t.runs, "the handler was not called")
    return Answer()


def cut_answer(t: Trial, request: Request) -> Answer:
    exchange(t.service.url, request)
    return Answer()


def error_after_charging(t: Trial, request: Request) -> Answer:
    t.plan(Plan(500, body=b'{"error": {"type": "api_error"}}'))
    return exchange(t.service.url, request)


#: What happens to the first try of a charge, by the charge's description.
FAULTS: dict[str, Callable[[Trial, Request], Answer]] = {
    fault.__name__: fault for fault in (cut_request, cut_while_charging, cut_answer, error_after_charging)
}


def charge_once(t: Trial, command: str) -> None:
    trials = {name: t.another() for name in FAULTS}
    tries = dict.fromkeys(FAULTS, 0)
    for trial in trials.values():
        trial.plan(Plan(200, body=json.dumps({"object": "charge", "id": "ch_" + trial.id}).encode()))
    url = t.service.url

    def network(sent: Request) -> Answer:
        name = parse_qs(sent.body.decode())["description"][0]
        trial = trials[name]
        request = replace(sent, path="/guarded" + sent.path, headers=[*sent.end_to_end(), ("X-Trial", trial.id)])
        tries[name] += 1
        if tries[name] == 1:
            return FAULTS[name](trial, request)
        answer = exchange(url, request)
        trial.script.release()
        return answer

    sdk = t.guard.bench.start(command, {"API": t.enter_context(serving(network)), "CHARGES": " ".join(FAULTS)})
    t.callback(sdk.close)
    sdk.await_end()
    results = json.loads(sdk.log().splitlines()[-1])
    for name, trial in trials.items():
        with blaming(f"{name}, which ended with {results[name]} after {tries[name]} tries"):
            trial.ran(1)
            require(tries[name] > 1, "the SDK did not try again")
            equal("result", results[name], "idempotency_uncertain" if FAULTS[name] is error_after_charging else "ch_" + trial.id)
