"""G2: who the caller is."""

from __future__ import annotations

from harness.check import check
from harness.expect import fresh, refused, replays
from harness.trial import Trial


@check("G2", {"names": ("alice", "bob"), "case": ("alice", "Alice"), "numbers": ("10", "100")}, setup="callers")
def two_callers_with_one_key(t: Trial, *users: str) -> None:
    firsts = {user: fresh(t.send(user=user)) for user in users}
    for user, first in firsts.items():
        replays(t.send(user=user), first)
        t.becomes("committed", user)
    t.ran(2)


@check("G2", setup="callers")
def new_login_between_tries(t: Trial) -> None:
    first = fresh(t.send(headers={"Authorization": "Bearer one", "Cookie": "session=1"}))
    replays(t.send(headers={"Authorization": "Bearer two", "Cookie": "session=2"}), first)
    t.ran(1)


@check("G2", {repr(user): user for user in (None, "", "0", "null", "None", "undefined", "00000000-0000-0000-0000-000000000000")}, setup="callers")
def nobody(t: Trial, user: str | None) -> None:
    refused(t.send(user=user), 401, "caller_unknown")
    t.ran(0)
    fresh(t.send())


@check("G2", {"returns an object": "object", "raises": "raise"}, setup="callers", only="middleware")
def caller_function(t: Trial, user: str) -> None:
    nobody(t, user)
