"""The list of checks, and how they are run and reported."""

from __future__ import annotations

import json
import os
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass
from typing import Any

from .expect import Broken, NotRun
from .guard import Guard
from .trial import Trial

Body = Callable[..., None]


@dataclass(frozen=True)
class Check:
    rule: str
    name: str
    body: Body
    arguments: tuple[Any, ...] = ()
    setup: str = "plain"
    only: str = ""  #: "middleware" or "proxy", if it concerns one kind of guard
    waits: bool = False  #: it mostly waits for time to pass
    partner: str = ""  #: the other guard of a pair
    extra: bool = False  #: it concerns only guards with the features of checks/extras.py

    def concerns(self, guard: Guard) -> bool:
        return self.only in ("", "proxy" if guard.proxy else "middleware") and (guard.extras or not self.extra)


@dataclass
class Result:
    guard: str
    rule: str
    check: str
    partner: str
    outcome: str = "passed"  #: or "failed", "known to differ", "not run"
    detail: str = ""


CHECKS: list[Check] = []


def check(rule: str, rows: Mapping[str, Any] | None = None, **traits: Any) -> Callable[[Body], Body]:
    """Adds a check that is named after its function, or one for each row of arguments."""

    def add(body: Body) -> Body:
        name = body.__name__.replace("_", " ")
        for label, row in (rows or {"": ()}).items():
            CHECKS.append(Check(rule, f"{name}: {label}" if label else name, body, row if isinstance(row, tuple) else (row,), **traits))
        return body

    return add


def run_one(guard: Guard, one: Check) -> Result:
    result = Result(guard.name, one.rule, one.name, one.partner)
    try:
        with Trial(guard, one.setup) as trial:
            one.body(trial, *one.arguments)
    except NotRun as reason:
        result.outcome, result.detail = "not run", str(reason)
    except Exception as failure:
        result.outcome, result.detail = "failed", str(failure) if isinstance(failure, Broken) else repr(failure)
    return result


def run_all(work: Sequence[tuple[Guard, Check]]) -> list[Result]:
    busy, waiting = ThreadPoolExecutor(min(8, 2 * (os.cpu_count() or 1))), ThreadPoolExecutor(32)
    try:
        futures = [(waiting if one.waits else busy).submit(run_one, guard, one) for guard, one in work]
        return [future.result() for future in futures]
    finally:
        for pool in busy, waiting:
            pool.shutdown(wait=False, cancel_futures=True)


def excuse(results: Sequence[Result], differences: Sequence[Mapping[str, Any]]) -> None:
    """Marks known differences. One counts only if the check fails in the way that is listed."""
    for result in results:
        for known in differences:
            if {result.guard, result.partner} & set(known["guards"]) and result.check in known["checks"]:
                if result.outcome == "failed" and known["seen"] in result.detail:
                    result.outcome, result.detail = "known to differ", known["reason"]
                elif result.outcome == "passed":
                    result.outcome, result.detail = "failed", "it passes, but is listed as a known difference"


def report(results: Sequence[Result], as_json: bool = False) -> int:
    """Prints the results, and returns the exit code."""
    if as_json:
        print(json.dumps([asdict(result) for result in results], indent=1))
    else:
        groups: dict[tuple[str, str], list[Result]] = {}
        for result in results:
            groups.setdefault((result.rule, result.guard), []).append(result)
        for (rule, guard), group in groups.items():
            print(f"{rule:9} {guard:15} {_counts(group)}")
            for outcome, detail in dict.fromkeys((result.outcome, result.detail) for result in group if result.outcome != "passed"):
                names = "; ".join(result.check for result in group if result.detail == detail)
                print(f"    {outcome}: {guard}: [{names}] {detail}")
        print(f"{len(results)} checks: {_counts(results)}")
    return int(any(result.outcome == "failed" for result in results))


def _counts(results: Sequence[Result]) -> str:
    return ", ".join(f"{count} {outcome}" for outcome, count in Counter(result.outcome for result in results).most_common())
