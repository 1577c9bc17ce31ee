"""Other clusters, discovered addresses, names with an unreachable address, and proxies."""

import asyncio
import contextlib
import inspect
import json
import logging
import os
import secrets
import socket
import threading
import time
import unittest
from unittest import mock
from urllib.parse import urlsplit

import oncedtest
from onced import AsyncOnced, Onced, Unavailable
from onced._http import Answer, NeverSent
from onced._world import Loop
from support import TIMEOUT, eventually_async

NODE = os.environ["ONCED_ENDPOINTS"].split(",")[0]
logging.getLogger("onced").addHandler(logging.NullHandler())


async def await_if_needed(result):
    return await result if inspect.isawaitable(result) else result


class FakeNetwork:
    """Stands in for the network. The cluster lists the nodes n1 and n2."""

    def __init__(self, client):
        self.lineages, self.refusals, self.unreachable, self.requests = {}, {}, set(), []
        client._transport.send = self.send

    async def send(self, method, base, path, headers, *_):
        host = urlsplit(base).hostname
        self.requests.append((host, path.rpartition("/")[2], headers.get("Onced-Lineage")))
        if host in self.unreachable or self.refusals.get(host):
            self.refusals[host] = max(0, self.refusals.get(host, 0) - (method == "POST"))
            raise NeverSent(host)
        record = {"key": "some-key", "status": "cancelled"}
        body = {"outcome": "cancelled", "record": record, "nodes": [{"id": n, "httpAddress": n} for n in ("n1", "n2")]}
        named = {"Onced-Node": host, "Onced-Lineage": self.lineages.get(host, "ours")}
        return Answer(200, named, json.dumps(body).encode(), time.monotonic())

    def hosts_written_to(self):
        return [host for host, op, _ in self.requests if op == "cancel"]


class FailoverTestCase(unittest.IsolatedAsyncioTestCase):
    async def write_and_close(self, client):
        try:
            await await_if_needed(client.cancel("some-key", "test"))
        finally:
            await await_if_needed(client.close())


class Lineages(FailoverTestCase):
    async def test_the_first_lineage_seen_is_kept_and_sent(self):
        for kind in Onced, AsyncOnced:
            client = kind("a", "b", discovery=False, budget=0.3)
            hosts = FakeNetwork(client)
            await self.write_and_close(client)
            hosts.lineages["a"] = "theirs"
            await self.write_and_close(client)
            self.assertEqual(hosts.requests, [("a", "cancel", None), ("a", "cancel", "ours"), ("b", "cancel", "ours")])

    async def test_the_error_names_the_other_cluster_whatever_fails_after_it(self):
        client = Onced("a", "b", budget=0.3, lineage="ours")
        hosts = FakeNetwork(client)
        hosts.lineages["a"], hosts.unreachable = "theirs", {"b"}
        with self.assertRaisesRegex(Unavailable, "^wrong_cluster: http://a .* theirs, .* ours.*ONCED_LINEAGE") as raised:
            await self.write_and_close(client)
        self.assertEqual((raised.exception.applied, client._cluster.nodes._endpoints), ("no", ["http://a", "http://b"]))

    async def test_lineage_any_turns_the_check_off(self):
        client = Onced("a", discovery=False, lineage="any")
        hosts = FakeNetwork(client)
        for hosts.lineages["a"] in "ours", "theirs":
            await self.write_and_close(client)
        self.assertEqual(hosts.requests, [("a", "cancel", None)] * 2)
        for wrong in "two words", "x" * 65, "a\r\nb":
            self.assertRaisesRegex(ValueError, "^lineage: ", Onced, "a", lineage=wrong)

    async def test_nothing_is_claimed_in_another_cluster(self):
        keys = [secrets.token_hex(8) for _ in range(5)]
        with mock.patch.dict("os.environ", ONCED_LINEAGE="production"):
            client = AsyncOnced(NODE, budget=3)
        async with client:
            errors = await asyncio.gather(*(client.once(key=key)(self.fail)() for key in keys), return_exceptions=True)
        self.assertEqual({e.code for e in errors}, {"wrong_cluster"})
        with Onced(NODE, lineage="dev") as reader:
            for key in keys:
                self.assertRaisesRegex(Exception, "^idempotency_not_found", reader.get, key)

    @mock.patch.dict("os.environ", ONCED_LINEAGE="production")
    def test_a_fake_has_the_lineage_dev(self):
        cluster = oncedtest.Cluster()
        self.assertRaisesRegex(Unavailable, "^wrong_cluster", cluster.client(lineage="other", budget=0.01).once(key="order-0001")(self.fail))
        self.assertEqual(cluster.client().once(key="order-0001", operation="pay")(lambda: 1)(), 1)


class Discovery(FailoverTestCase):
    async def new_client_behind_balancer(self, kind):
        client = kind("lb", budget=TIMEOUT)
        hosts = FakeNetwork(client)
        await self.write_and_close(client)
        hosts.requests.clear()
        return client, hosts

    async def test_no_call_waits_on_an_address_that_never_responded(self):
        for kind in Onced, AsyncOnced:
            client, hosts = await self.new_client_behind_balancer(kind)
            hosts.unreachable, hosts.refusals["lb"] = {"n1", "n2"}, 3
            await self.write_and_close(client)
            self.assertEqual(hosts.hosts_written_to(), ["lb"] * 4)

    async def test_an_address_that_responds_takes_over_and_is_dropped_when_it_stops(self):
        for kind in Onced, AsyncOnced:
            client, hosts = await self.new_client_behind_balancer(kind)
            hosts.unreachable = {"lb", "n1"}
            await self.write_and_close(client)
            self.assertEqual((set(hosts.hosts_written_to()), hosts.hosts_written_to()[-1]), ({"lb", "n2"}, "n2"))
            hosts.unreachable, hosts.refusals["lb"], hosts.requests = {"n1", "n2"}, 2, []
            await self.write_and_close(client)
            self.assertEqual(hosts.hosts_written_to(), ["n2", "lb", "lb", "lb"])

    async def test_another_cluster_at_a_discovered_address_gets_no_call(self):
        client, hosts = await self.new_client_behind_balancer(AsyncOnced)
        hosts.lineages, hosts.refusals["lb"] = {"n1": "theirs", "n2": "theirs"}, 2
        await self.write_and_close(client)
        self.assertEqual(set(hosts.hosts_written_to()), {"lb"})

    @mock.patch("onced._nodes._LEARN_AGAIN", 0)
    def test_discovery_is_retried_after_its_event_loop_has_ended(self):
        client = AsyncOnced("lb")
        hosts = FakeNetwork(client)

        async def hang_on_member_list(*request):
            return await (asyncio.Event().wait() if request[2] == "/v1/cluster" else hosts.send(*request))

        client._transport.send = hang_on_member_list
        asyncio.run(client.cancel("some-key", "test"))
        client._transport.send = hosts.send
        asyncio.run(self.write_and_close(client))
        self.assertEqual(client._cluster.nodes._endpoints, ["http://lb", "http://n1", "http://n2"])


@contextlib.contextmanager
def unreachable_address():
    """Yields the address of a listener whose queue is full, so that connecting to it hangs."""
    with contextlib.ExitStack() as stack:
        address = stack.enter_context(socket.create_server(("127.0.0.1", 0), backlog=0)).getsockname()
        for _ in range(3):
            filler = stack.enter_context(socket.socket())
            filler.setblocking(False)
            filler.connect_ex(address)
        yield address


class Addresses(FailoverTestCase):
    def mock_dns(self, *addresses):
        return mock.patch("socket.getaddrinfo", return_value=[(socket.AF_INET, socket.SOCK_STREAM, 0, "", address) for address in addresses])

    @mock.patch("onced._world._CONNECT", 2 * TIMEOUT)  # so that only the race can get past the first address
    async def test_unreachable_and_closed_addresses_of_a_host_are_skipped(self):
        live = (urlsplit(NODE).hostname, urlsplit(NODE).port)
        with socket.socket() as closed, unreachable_address() as unreachable:
            closed.bind(("127.0.0.1", 0))
            with self.mock_dns(unreachable, closed.getsockname(), unreachable, live):
                for kind in Onced, AsyncOnced:
                    client, key = kind("onced.test:4747", discovery=False, budget=TIMEOUT, try_timeout=TIMEOUT), secrets.token_hex(8)
                    await await_if_needed(client.cancel(key, "test"))
                    self.assertEqual((await await_if_needed(client.get(key)))["status"], "cancelled")
                    await await_if_needed(client.close())

    async def test_an_unreachable_host_fails_and_leaks_no_socket(self):
        with unreachable_address() as unreachable, self.mock_dns(unreachable, unreachable):
            before = len(os.listdir("/dev/fd"))
            for kind in Onced, AsyncOnced:
                with self.assertRaises(Unavailable) as raised:
                    await self.write_and_close(kind("onced.test:4747", budget=0.4))
                self.assertEqual(raised.exception.applied, "no")
            await eventually_async(lambda: len(os.listdir("/dev/fd")) <= before)

    @mock.patch("onced._world._CONNECT", 0.05)
    async def test_a_blocked_loop_does_not_use_up_the_limit_of_a_connect(self):
        def block_event_loop():
            nonlocal turn
            time.sleep(0.06)
            turn = asyncio.get_running_loop().call_soon(block_event_loop)

        with socket.create_server(("127.0.0.1", 0)) as node, self.mock_dns(node.getsockname()):
            for host in "127.0.0.1", "onced.test":
                turn = asyncio.get_running_loop().call_soon(block_event_loop)
                try:
                    stream = await Loop().connect(host, node.getsockname()[1], None, time.monotonic() + TIMEOUT)
                finally:
                    turn.cancel()
                self.assertTrue(stream.usable())
                stream.close()

    @mock.patch("onced._world._CONNECT", 0.05)
    async def test_a_connect_times_out_before_the_deadline_of_its_call(self):
        with unreachable_address() as unreachable, self.mock_dns(unreachable):
            for host in "127.0.0.1", "onced.test":
                deadline = time.monotonic() + TIMEOUT
                with self.assertRaises(TimeoutError):
                    await Loop().connect(host, unreachable[1], None, deadline)
                self.assertLess(time.monotonic(), deadline)

    async def test_an_outcome_is_recorded_although_its_413_comes_before_the_call_is_written(self):
        for kind in Onced, AsyncOnced:
            with self.subTest(kind.__name__), socket.create_server(("127.0.0.1", 0)) as proxy:
                def refuse_then_record(proxy, received):
                    while not received:
                        with proxy.accept()[0] as connection:  # closing it with unread data resets it
                            call = connection.recv(1 << 12)
                            if b"xxx" in call:
                                connection.sendall(b"HTTP/1.1 413 Content Too Large\r\nContent-Length: 0\r\n\r\n")
                            else:
                                received.append(call)
                                body = b'{"outcome":"committed","record":{"key":"order-7001","status":"committed"}}'
                                connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

                received = []
                proxy.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)  # so the buffers are those of a network, and not of loopback
                threading.Thread(target=refuse_then_record, args=(proxy, received), daemon=True).start()
                client = kind(f"127.0.0.1:{proxy.getsockname()[1]}", discovery=False, lineage="any")
                await await_if_needed(client.commit("order-7001", "1", "x" * 1_000_000))
                await await_if_needed(client.close())
                self.assertIn(b'"responseOmitted":true', received[0])

    async def test_no_proxy_gets_the_token(self):
        with socket.create_server(("127.0.0.1", 0)) as proxy, socket.create_server(("127.0.0.1", 0)) as node:
            def receive():
                with node.accept()[0] as connection:
                    received.append(connection.recv(1 << 16))
                    connection.sendall(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n")

            received, url = [], f"http://127.0.0.1:{proxy.getsockname()[1]}"
            with mock.patch.dict("os.environ", HTTP_PROXY=url, http_proxy=url, ALL_PROXY=url, NO_PROXY="", no_proxy=""):
                for kind in Onced, AsyncOnced:
                    threading.Thread(target=receive, daemon=True).start()
                    with self.assertRaisesRegex(Exception, "^forbidden"):
                        await self.write_and_close(kind(f"127.0.0.1:{node.getsockname()[1]}", token="the-token"))
                    self.assertIn(b"Bearer the-token", received.pop())
            proxy.setblocking(False)
            self.assertRaises(BlockingIOError, proxy.accept)


if __name__ == "__main__":
    unittest.main()
