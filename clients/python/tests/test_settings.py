"""Endpoints, clients, durations and token files as people write them."""

import contextlib
import os
import ssl
import tempfile
import unittest
from unittest import mock

import onced.celery
import oncedtest
from onced import AsyncOnced, Onced, Probe
from onced._http import Answer, NeverSent
from onced._token import Token
from onced._values import written
from onced.web import Guard

A, B = "http://127.0.0.1:22001", "http://127.0.0.1:22002"


class RefusingTransport:
    """A transport that notes its requests, and responds with 400."""

    def __init__(self, body=b'{"status":400,"code":"invalid_request"}'):
        self.body = body

    async def send(self, method, base, path, headers, body, deadline):
        self.path, self.headers = path, headers
        return Answer(400, {}, self.body, 0.0)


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

    def test_the_variable_for_the_namespace_is_not_obeyed(self):
        for kind in Onced, AsyncOnced:
            for variable, options in ("shop", {"namespace": "shop"}), ("shop", {"namespace": "default"}), ("default", {}), (" ", {}):
                with mock.patch.dict("os.environ", ONCED_NAMESPACE=variable):
                    self.assertEqual(kind(A, **options)._cluster.nodes.namespace, options.get("namespace", "default"))
            with mock.patch.dict("os.environ", ONCED_NAMESPACE="shop"):
                self.assertRaisesRegex(ValueError, """ONCED_NAMESPACE is 'shop'.* already run, pass namespace="default":""", kind, A)

    def test_an_empty_list_never_means_the_default_address(self):
        with mock.patch.dict("os.environ", ONCED_ENDPOINTS=""):
            for empty in [], (), iter([]), [[]]:
                self.assertRaisesRegex(ValueError, "the list is empty", Onced, empty)
        with mock.patch.dict("os.environ", ONCED_ENDPOINTS=B), self.assertLogs("onced"):
            self.assertEqual(Onced([])._cluster.nodes._given, [B])

    def test_a_wrong_endpoint_separator_logs_a_warning(self):
        for separator in " ;":
            with self.assertLogs("onced") as logged:
                Onced(A + separator + B)
            self.assertIn("separate endpoints with commas", logged.output[0])

    def test_endpoints_in_place_of_a_client_are_refused(self):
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
                self.assertEqual(Token(None, file.name).get(), "secret")

    def capture_request(self, **options):
        transport = RefusingTransport()
        self.assertRaisesRegex(onced.Refused, "invalid_request", Onced(A, transport=transport, **options).get, "order-0001")
        return transport

    def test_a_token_or_a_lineage_may_end_with_a_line_break(self):
        with mock.patch.dict("os.environ", ONCED_TOKEN="secret\n", ONCED_LINEAGE="c-1\n"):
            for given in {}, {"token": "\ufeffsecret\r\n", "lineage": "c-1\r\n"}:
                headers = self.capture_request(**given).headers
                self.assertEqual((headers["Authorization"], headers["Onced-Lineage"]), ("Bearer secret", "c-1"))
        self.assertRaisesRegex(ValueError, "^the token has a character", Onced, A, token="one\ntwo")

    def test_a_damaged_token_file_keeps_the_previous_token_in_use(self):
        with tempfile.NamedTemporaryFile(buffering=0) as file:
            file.write(b"secret\n")
            token = Token(None, file.name)
            for cause, damage in {"has a space": lambda: os.pwrite(file.fileno(), b"Bearer other", 0), "has a character": lambda: file.write(b"\xff"),
                                  "is empty": lambda: file.truncate(0), "No such file": file.close}.items():
                damage()
                with self.assertLogs("onced") as logged:
                    self.assertEqual([(token.should_resend("secret", 401), token.get()) for _ in range(2)], [(False, "secret")] * 2)
                [line] = logged.output
                for part in "previous API token", file.name, cause:
                    self.assertIn(part, line)

    @mock.patch("onced._token._RELOAD_INTERVAL", 3600)
    def test_a_token_stays_until_its_successor_is_accepted(self):
        class TokenCheckingCluster(oncedtest.Cluster):
            async def send(self, method, base, path, headers, *more):
                sent.append(headers["Authorization"].removeprefix("Bearer "))
                if sent[-1] not in valid:
                    return Answer(401, {}, b'{"status":401,"code":"unauthorized"}', 0.0)
                return await super().send(method, base, path, headers, *more)

        with tempfile.NamedTemporaryFile(buffering=0) as file:
            file.write(b"old")
            sent, valid = [], ["old"]
            client = Onced(A, transport=TokenCheckingCluster(), token_file=file.name)
            replay = client.once(key="order-0001")(lambda: 1)
            replay()
            for saved, valid, want in (  # noqa: B007
                ("n", ["old", "new"], ["n", "old", "old"]), ("ne", ["old", "new"], ["ne", "old", "old"]),
                ("new", ["old"], ["new", "old", "old"]), ("new", ["old", "new"], ["new", "new"]),
                ("new", ["old"], ["new", "new"]), ("th", [], ["th", "new", "th", "th"]),
            ):
                sent = []
                file.truncate(os.pwrite(file.fileno(), saved.encode(), 0))
                client._cluster.nodes._token._read_at -= 3600
                for _ in range(2):
                    with contextlib.suppress(onced.Refused):
                        replay()
                self.assertEqual(sent, want, saved)

    def test_a_file_that_cannot_be_used_is_named(self):
        with tempfile.NamedTemporaryFile(buffering=0) as file:
            file.write(b"one\ntwo\n")
            for option in "token_file", "ca_file", "certificate":
                self.assertRaisesRegex((ValueError, OSError), file.name, Onced, A, **{option: file.name})

    def test_a_certificate_that_is_not_accepted_explains_more_than_a_later_failure(self):
        async def send(method, base, *_):
            raise NeverSent(base) from ssl.SSLCertVerificationError() if base == A else None

        client = Onced(A, B, transport=mock.Mock(send=send), budget=0.05)
        self.assertRaisesRegex(onced.Unavailable, "22001.*ONCED_CA_FILE", client.get, "order-0001")

    def test_a_node_that_expects_tls_is_named(self):
        client = Onced(A, transport=RefusingTransport(b"This port speaks HTTPS: write https:// for http://\n"))
        self.assertRaisesRegex(onced.Unavailable, "22001 expects TLS: use https:", client.get, "order-0001")

    def test_a_namespace_stays_one_segment_of_the_path(self):
        self.assertIn("/v1/namespaces/a%20b%2F..%2Fshop%3F/", self.capture_request(namespace="a b/../shop?").path)
        with self.assertLogs("onced") as logged:
            Onced(A, namespace="")
        self.assertIn("namespace is empty", logged.output[0])


if __name__ == "__main__":
    unittest.main()
