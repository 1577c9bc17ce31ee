"""Endpoints, clients, durations and token files as people write them."""

import tempfile
import unittest
from unittest import mock

import onced.celery
import oncedtest
from onced import AsyncOnced, Onced, Probe
from onced._values import written
from onced.client import _Token
from onced.web import Guard

A, B = "http://127.0.0.1:22001", "http://127.0.0.1:22002"


class Settings(unittest.TestCase):
    @mock.patch.dict("os.environ", ONCED_ENDPOINTS=B)
    def test_endpoints_are_arguments_or_a_list_or_a_text(self):
        for kind in Onced, AsyncOnced:
            for given in (A, B), ([A, B],), ((A, B),), (iter([A, B]),), ([A], B), (f"{A}/, {B}",), ("127.0.0.1:22001,127.0.0.1:22002",):
                self.assertEqual(kind(*given)._cluster.nodes._given, [A, B])
            self.assertEqual(kind(f"{A}/a,b")._cluster.nodes._given, [f"{A}/a,b"])
            self.assertEqual(kind()._cluster.nodes._given, [B])
            for wrong in None, 4747, A.encode(), {"namespace": "shop"}, [A, None]:
                self.assertRaisesRegex(TypeError, "^endpoints: ", kind, wrong)
            for blank in "", ",", [""]:
                self.assertRaisesRegex(ValueError, "no base URL", kind, blank)

    def test_an_empty_list_never_means_the_default_address(self):
        with mock.patch.dict("os.environ", ONCED_ENDPOINTS=""):
            for empty in [], (), iter([]), [[]]:
                self.assertRaisesRegex(ValueError, "the list is empty", Onced, empty)
        with mock.patch.dict("os.environ", ONCED_ENDPOINTS=B), self.assertLogs("onced"):
            self.assertEqual(Onced([])._cluster.nodes._given, [B])

    def test_a_wrong_separator_is_named(self):
        for separator in " ;":
            with self.assertLogs("onced") as said:
                Onced(A + separator + B)
            self.assertIn("separate endpoints with commas", said.output[0])

    def test_endpoints_are_no_client(self):
        for wrong in A, [A], Onced:
            with self.assertRaisesRegex(TypeError, "^client: "):
                Guard(wrong, "none")
            with self.assertRaisesRegex(TypeError, "^client: "):
                onced.celery.once(wrong, key="{id}", caller="none")
            with self.assertRaisesRegex(TypeError, "^client: "):
                oncedtest.Cluster().client().probe("order-0001", Probe(print, client=wrong))

    def test_days_are_sent_as_milliseconds(self):
        self.assertEqual([written(d) for d in ("7d", "1.5d", "1d12h")], ["604800000ms", "129600000ms", "129600000ms"])

    def test_a_token_file_may_have_a_byte_order_mark(self):
        for encoding in "utf-8", "utf-16-le", "utf-16-be":
            with tempfile.NamedTemporaryFile(buffering=0) as file:
                file.write("\ufeffsecret\r\n".encode(encoding))
                self.assertEqual(_Token(None, file.name)(False), "secret")


if __name__ == "__main__":
    unittest.main()
