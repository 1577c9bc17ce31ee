"""G14: responses that open a session. Each check has an instance of its own, because the warnings have a bound."""

from __future__ import annotations

import json
from string import ascii_lowercase

from harness.check import check
from harness.expect import equal, eventually, fresh, replays, require
from harness.handler import SIGNS, Plan
from harness.trial import Trial
from harness.wire import Answer, Headers

from .options import logged

SECRET = "not-for-the-log"
COOKIE = [("Set-Cookie", f"cart={SECRET}")]
SESSION_HEADERS = ("X-Auth", "Shop-Token", "X-Sessionid", "Client-Secret", "X-One-Time-Password", "X-Jwt")
SESSIONS = [(name, SECRET) for name in SESSION_HEADERS]
CUSTOMER = [("X-Customer-Id", "17")]
MOST_WARNINGS = 20


def respond(t: Trial, path: str, headers: Headers, status: int = 201) -> tuple[Trial, Answer]:
    """Sends a request with a new key, whose response has these headers."""
    other = t.another()
    other.plan(Plan(status, headers))
    return other, fresh(other.send(path=path), status)


def await_warnings(t: Trial, words: str, count: int) -> None:
    eventually(lambda: logged(t, words) >= count, f"fewer than {count} warnings say {words!r}", 5)
    equal(f"warnings that say {words!r}", logged(t, words), count)


@check("G14")
def warns_of_a_cookie_once_for_each_route(t: Trial) -> None:
    t.start(t.namespace(caller="none"))
    respond(t, "/bare/login", COOKIE)
    respond(t, "/starred/refused", [*COOKIE, SIGNS[401]], 401)  # its retry runs, and gets a cookie of its own
    respond(t, "/starred/plain", CUSTOMER)
    for number in range(1001, 1004):
        other, first = respond(t, f"/orders/{number}/pay", COOKIE)
        again = other.send(path=f"/orders/{number}/pay")
        replays(again, first)
        equal("cookies of the first response and of the replay", (len(first.lines("Set-Cookie")), again.lines("Set-Cookie")), (1, []))
    await_warnings(t, "cookie", 1)
    respond(t, "/starred/login", COOKIE)
    await_warnings(t, "cookie", 2)
    equal("lines with the cookie's value", logged(t, SECRET), 0)


@check("G14")
def whole_record_keeps_a_session_header_and_warns(t: Trial) -> None:
    t.start(t.namespace(caller="none"))
    for _ in range(2):
        other, _first = respond(t, "/guarded/login", CUSTOMER + SESSIONS)
        again = other.send(path="/guarded/login")
        equal("session headers of the replay", [again.header(name) for name in SESSION_HEADERS], [SECRET] * len(SESSIONS))
    for name in SESSION_HEADERS:
        await_warnings(t, name, 1)
    equal("lines with X-Customer-Id, and with a value", (logged(t, "X-Customer-Id"), logged(t, SECRET)), (0, 0))


@check("G14", extra=True)
def status_record_drops_a_session_header_and_warns(t: Trial) -> None:
    t.start(t.namespace(caller="none"), RECORD="status")
    for _ in range(2):
        other, first = respond(t, "/guarded/login", CUSTOMER + SESSIONS)
        again = other.send(path="/guarded/login")
        equal("session headers of the first response", [first.header(name) for name in SESSION_HEADERS], [SECRET] * len(SESSIONS))
        equal("session headers of the replay", [name for name in SESSION_HEADERS if again.header(name)], [])
        require(again.replayed and again.header("X-Customer-Id") == "17", "the replay lacks X-Customer-Id")
        require(SECRET not in json.dumps(other.record()), "the record has a session")
    for name in SESSION_HEADERS:
        await_warnings(t, name, 1)


@check("G14")
def warnings_have_a_bound(t: Trial) -> None:
    t.start(t.namespace(caller="none"))
    for letter in ascii_lowercase:
        respond(t, f"/guarded/{letter}", [*COOKIE, (f"X-Token-{letter}", "1")])
    await_warnings(t, "X-Token-", MOST_WARNINGS)
    require(1 <= logged(t, "cookie") <= MOST_WARNINGS, f"{logged(t, 'cookie')} warnings of cookies")
