"""At the HTTP guards, a UUID is one key in lower and in upper case."""

import hashlib
import unittest
from typing import Any
from unittest import mock

import oncedtest
from onced import Probe, attempt
from onced._guard.naming import names_of
from onced._guard.policy import NamespacePolicy
from onced._world import run
from onced.web import Guard, Request, Response, stored_key
from support import capture_warnings

LOWER = "3f2504e0-4f89-11d3-9a0c-0305e82c3301"
UPPER, MIXED = LOWER.upper(), LOWER.replace("f", "F")


class UuidKeys(unittest.TestCase):
    def setUp(self) -> None:
        self.cluster = oncedtest.Cluster()
        self.client = self.cluster.client()
        self.runs: list[tuple[str, str]] = []  # the stored key, and the key that the handler gets
        self.enterContext(capture_warnings())

    def post(self, key: str, status: int = 201, caller: str = "ann", **rules: Any) -> Response:
        changes: dict[str, str | None] = {}

        async def handle() -> Response:
            self.runs.append((attempt().key, changes.get("Idempotency-Key") or key))
            return Response(status, [], b"%d" % len(self.runs))

        guard, request = Guard(self.client, str if caller else "none", **rules), Request("POST", "/pay", "", [("Idempotency-Key", key)], b"")
        response: Response = run(guard.serve(request, mock.AsyncMock(return_value=caller), handle, changes=changes))
        self.client.close()
        return response

    def test_a_retry_in_another_case_gets_the_replay(self) -> None:
        for caller in "", "ann":
            for first in LOWER, UPPER:
                self.setUp()
                bodies = [self.post(key, caller=caller).body for key in (first, LOWER, UPPER, MIXED, f'"{first.swapcase()}"')]
                self.assertEqual((bodies, self.runs), ([b"1"] * 5, [(stored_key(first, caller), first)]))

    def test_other_keys_and_other_callers_stay_apart(self) -> None:
        for key in "order-abcd", LOWER.replace("-", ""), LOWER + "a", "a" + LOWER:
            self.assertNotEqual(self.post(key).body, self.post(key.upper()).body)
        self.assertNotEqual(self.post(LOWER).body, self.post(UPPER, caller="bob").body)

    def test_former_caller_rules_come_first_and_only_four_keys_fit(self) -> None:
        names = names_of([MIXED], "ann", NamespacePolicy(2, "function", ("none",), 0))
        self.assertEqual([names.key, *names.former_keys], [stored_key(MIXED, "ann"), MIXED, stored_key(LOWER, "ann"), stored_key(UPPER, "ann"), LOWER])

    def test_the_probe_and_the_next_run_get_the_spelling_of_the_record(self) -> None:
        ask = mock.Mock(return_value={"verdict": "not_applied", "final": True})
        self.post(UPPER, 500)
        self.cluster.advance("41s")
        self.assertEqual(self.post(LOWER, probe=Probe(ask)).status, 201)
        self.assertEqual(([call.args[0]["key"] for call in ask.call_args_list], self.runs), ([UPPER], [(stored_key(UPPER, "ann"), UPPER)] * 2))

    def test_a_retry_in_another_case_redrives_with_the_same_effect_id(self) -> None:
        for caller in "", "ann":
            self.setUp()
            self.post(UPPER, 500, caller, redrive_for={"/pay": "1h"})
            self.cluster.advance("5s")
            self.assertEqual(self.post(LOWER, 201, caller, redrive_for={"/pay": "1h"}).status, 201)
            self.assertEqual(self.runs, [self.runs[0]] * 2)
            self.assertEqual([self.post(key, caller=caller).body for key in (LOWER, UPPER)], [b"2"] * 2)

    def test_a_guard_does_not_wait_for_an_outer_one_that_holds_the_other_spelling(self) -> None:
        mark = "0" * 32 + "." + hashlib.sha256(f"default\n{UPPER}".encode()).hexdigest()
        request = Request("POST", "/pay", "", [("Idempotency-Key", LOWER), ("Onced-Guard", mark)], b"")
        echoes: list[tuple[int, str]] = []

        async def inner() -> Response:
            with mock.patch("onced._world.time.sleep", side_effect=AssertionError("it waits")):
                refusal = await Guard(self.client, "none", wait="1h").serve(request, mock.AsyncMock(), mock.AsyncMock())
            echoes.append((refusal.status, refusal.header("Onced-Guard")))
            return refusal

        outer = request._replace(headers=[("Idempotency-Key", UPPER)])
        run(Guard(self.client, "none").serve(outer, mock.AsyncMock(), inner))
        self.assertEqual(echoes, [(409, mark)])


if __name__ == "__main__":
    unittest.main()
