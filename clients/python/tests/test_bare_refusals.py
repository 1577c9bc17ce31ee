"""A refusal frees its key only with a sign that the service itself has made it."""

import base64
import json
import unittest
from typing import Any
from unittest import mock

import oncedtest
from onced import Probe
from onced._guard.messages import named
from onced._world import run
from onced.web import Guard, Request, Response
from support import capture_warnings

KEY = "order-0001"
SIGNS = {401: "WWW-Authenticate", 403: "WWW-Authenticate", 407: "Proxy-Authenticate", 425: "Retry-After", 429: "Retry-After"}


def bearer(claims: object) -> str:
    return "Bearer e30." + base64.urlsafe_b64encode(json.dumps(claims).encode()).decode().rstrip("=") + ".c2ln"


class BareRefusals(unittest.TestCase):
    def setUp(self) -> None:
        self.cluster = oncedtest.Cluster()
        self.client = self.cluster.client()
        self.warnings = self.enterContext(capture_warnings())

    def post(self, status: int, headers: dict[str, str] | None = None, *, tokens: tuple[str, ...] = (), body: bytes = b"", **rules: Any) -> Response:
        request = Request("POST", "/pay", "", [("Idempotency-Key", KEY), *(("Authorization", token) for token in tokens)], body)
        handle = mock.AsyncMock(return_value=Response(status, named((headers or {}).items()), b""))
        response: Response = run(Guard(self.client, "none", **rules).serve(request, mock.AsyncMock(), handle))
        self.client.close()
        return response

    def outcome(self, *args: Any, **kwargs: Any) -> tuple[str, bool]:
        """Returns the status of a new key after one request, and whether it is or will be unbound."""
        self.setUp()
        self.post(*args, **kwargs)
        record = self.client.get(KEY)
        return record["status"], record.get("unbound", False)

    def test_only_its_own_header_with_a_value_releases_a_status(self) -> None:
        for status, sign in SIGNS.items():
            others = {other: "1" for other in SIGNS.values() if other != sign}
            self.assertEqual(self.outcome(status, {sign: "1"}), ("released", status < 425))
            self.assertEqual(self.outcome(status, {**others, sign: " "}), ("uncertain", status < 425))
            self.assertEqual(self.client.get(KEY)["doubtReason"], f"the service responded with {status} without {sign}. To release such keys, send that "
                             f"header, or set release_statuses=[{status}]. That line runs the work twice if a {status} can follow an effect")

    def test_only_a_401_to_one_expired_jwt_is_a_sign(self) -> None:
        expired = bearer({"exp": 1000, "name": "Zoë???>>>"})
        for token in expired, expired.replace("Bearer", "bEARER"), bearer({"exp": 1000.5}):
            self.assertEqual(self.outcome(401, tokens=(token,)), ("released", True))
        self.assertEqual(self.outcome(403, tokens=(expired,))[0], "uncertain")
        self.assertEqual(self.outcome(401, tokens=(expired, expired))[0], "uncertain")
        claims: list[object] = [{"exp": 1e11}, {"exp": "1000"}, {"exp": True}, {"exp": None}, {"exp": float("-inf")}, {}, [1000]]
        for token in *map(bearer, claims), expired.replace("Bearer", "Basic"), expired + ".more", "Bearer a.b.c", "Bearer opaque":
            self.assertEqual(self.outcome(401, tokens=(token,))[0], "uncertain", token)

    def test_the_settings_decide_before_a_sign(self) -> None:
        for status in 403, 404, 429, 503:
            self.assertEqual(self.outcome(status, release_statuses=[status]), ("released", status == 403))
        self.assertEqual(self.outcome(403, release_statuses=[429], uncertain_statuses=[]), ("uncertain", True))
        self.assertEqual(self.outcome(429, {"Retry-After": "1"}, uncertain_statuses=[429]), ("uncertain", False))
        self.assertEqual(self.outcome(402, uncertain_statuses=[402]), ("uncertain", False))

    def test_settings_that_cannot_work_are_refused(self) -> None:
        wrong: Any
        for wrong in "429", 429, ["429"], [200], [600], [None]:
            self.assertRaisesRegex(ValueError, "^release_statuses", Guard, self.client, "none", release_statuses=wrong)
            self.assertRaisesRegex(ValueError, "^uncertain_statuses", Guard, self.client, "none", uncertain_statuses=wrong)
        self.assertRaisesRegex(ValueError, "both have 403", Guard, self.client, "none", release_statuses=[403], uncertain_statuses=[402, 403])

    def test_it_is_logged_once_for_each_route_and_status(self) -> None:
        guard = Guard(self.client, "none")
        for n, (route, status) in enumerate((("/orders/1/pay", 401), ("/orders/2/pay", 401), ("/refunds", 401), ("/refunds", 429), ("/refunds", 429))):
            handle = mock.AsyncMock(return_value=Response(status, [], b""))
            run(guard.serve(Request("POST", route, "", [("Idempotency-Key", f"order-000{n}")], b""), mock.AsyncMock(), handle))
        self.assertEqual([line.split()[5] for line in self.warnings if "release_statuses" in line], ["'/orders/*/pay'", "'/refunds'", "'/refunds'"])

    def test_a_refusal_of_a_redrive_does_not_unbind(self) -> None:
        rules: dict[str, Any] = {"redrive_for": {"/pay": "1h"}}
        self.post(500, **rules)
        self.cluster.advance("5s")
        self.assertEqual(self.post(403, **rules).status, 403)
        record = self.client.get(KEY)
        self.assertEqual((record["status"], record.get("unbound"), record["doubtReason"]), ("uncertain", None, "the response was 403"))

    def test_the_probe_asks_when_the_lease_has_ended_and_lets_the_real_customer_pay(self) -> None:
        for status, body, at_first, at_last in (403, b"", 409, 201), (429, b"", 409, 201), (403, b"other", 422, 201), (429, b"other", 422, 422):
            self.setUp()
            ask = mock.Mock(return_value={"verdict": "not_applied", "final": True})
            self.post(status, probe=Probe(ask))
            self.assertEqual((self.post(201, body=body, probe=Probe(ask)).status, ask.call_count), (at_first, 0))
            self.cluster.advance("41s")
            self.assertEqual((self.post(201, body=body, probe=Probe(ask)).status, ask.call_count), (at_last, at_last == 201))

    def test_the_probe_asks_at_once_after_another_doubt(self) -> None:
        self.post(500)
        self.assertEqual(self.post(500, probe=Probe(lambda _: {"verdict": "committed", "response": "paid"})).body, b"paid")


if __name__ == "__main__":
    unittest.main()
