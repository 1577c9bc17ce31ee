"""Where writes go: in the shared cases, and with the three nodes at ONCED_ENDPOINTS."""

import asyncio
import inspect
import json
import os
import secrets
import time
import unittest
from pathlib import Path
from unittest import mock
from urllib.parse import urlsplit

import onced
from onced import AsyncOnced, Onced
from onced._http import Answer, Headers, NeverSent

CASES = json.loads((Path(__file__).parents[2] / "vectors/leader.json").read_text())["cases"]


async def await_if_needed(result):
    return await result if inspect.isawaitable(result) else result


class ScriptedCluster:
    def __init__(self):
        self.now, self.step, self.calls = 1000.0, {}, []

    async def send(self, method, base, *_):
        host, sent = urlsplit(base).hostname, self.now
        self.calls.append((method, host))
        if host == self.step.get("down"):
            raise NeverSent(host)
        self.now += 0.02 * (host == self.step.get("far"))
        headers = {"Onced-Node": f"n{1 + len(self.calls) % 2 if host == 'lb' else host[1]}", "Onced-Leader": self.step.get("leader", "n3")}
        if host == self.step.get("busy"):
            return Answer(503, headers, b'{"status":503,"code":"overloaded","applied":"no"}', sent)
        record = {"key": "some-key", "status": "cancelled"}
        body = {**record, "outcome": "cancelled", "record": record, "nodes": [{"id": n, "httpAddress": n} for n in ("n1", "n2", "n3")]}
        return Answer(200, headers, json.dumps(body).encode(), sent)


class LeaderRouting(unittest.TestCase):
    def test_writes_go_to_the_endpoints_that_the_shared_vectors_name(self):
        for kind in Onced, AsyncOnced:
            for case in CASES:
                with self.subTest(case["name"], client=kind):
                    asyncio.run(self.run_case(kind, case))

    async def run_case(self, kind, case):
        cluster = ScriptedCluster()
        clock = mock.Mock(monotonic=lambda: cluster.now)
        with mock.patch("onced._nodes.time", clock), mock.patch("onced._hold.time", clock), mock.patch("onced._leader.monotonic", clock.monotonic):
            client = kind(*case["endpoints"], discovery=case.get("discovery", True))
            client._transport.send = cluster.send
            for step in case["steps"]:
                cluster.now, cluster.step, cluster.calls = cluster.now + step.get("after", 0), step, []
                for _ in range(step.get("writes", 20)):
                    await await_if_needed(client.cancel("some-key", "test"))
                    await await_if_needed(client.close())
                written = [host for method, host in cluster.calls if method == "POST"]
                self.assertEqual(written[-1], step["last"])
                self.assertFalse(set(written) & set(step.get("unwritten", ())))
                self.assertFalse({host for _, host in cluster.calls} & set(step.get("unasked", ())))
                if "reads" in step:
                    await await_if_needed(client.get("some-key"))
                    self.assertEqual(cluster.calls[-1], ("GET", step["reads"]))

    def test_writes_reach_the_leader_from_any_real_node(self):
        for kind in Onced, AsyncOnced:
            for endpoint in os.environ["ONCED_ENDPOINTS"].split(","):
                asyncio.run(self.write_until_leader_is_used(kind(endpoint)))

    async def write_until_leader_is_used(self, client):
        send, from_leader, deadline = client._transport.send, [], time.monotonic() + 90

        async def send_and_record_if_leader(method, base, path, headers, *rest):
            self.assertEqual(headers["User-Agent"], "onced-python/" + onced.__version__)
            response = await send(method, base, path, headers, *rest)
            if method == "POST":
                from_leader.append(response.headers.get("Onced-Node") == response.headers.get("Onced-Leader"))
            return response

        client._transport.send = send_and_record_if_leader
        while from_leader[-5:] != [True] * 5:
            self.assertLess(time.monotonic(), deadline)
            await await_if_needed(client.cancel(secrets.token_hex(8), "test"))
        await await_if_needed(client.close())

    def test_headers_are_parsed_in_any_case_and_spacing(self):
        headers = Headers(b"onced-node:n1 \r\nONCED-NODE: n2\r\nAge:\r\n\t3\r\nDate: 10:30\nEmpty:\r\nno colon \xff\r\n\r\n")
        self.assertEqual([headers.get(name) for name in ("Onced-Node", "age", "Date", "Empty", "Other")], ["n1", "3", "10:30", "", None])


if __name__ == "__main__":
    unittest.main()
