"""Holds wrapped functions to what a release stored, so that no upgrade runs a key again.

To write the file of a release, run this with its client on PYTHONPATH:

    python test_released.py write > released/COMMIT.json
"""

import collections
import dataclasses
import enum
import json
import pathlib
import sys
import unittest
import uuid
from decimal import Decimal

import onced.celery
import oncedtest
import pydantic

Order = dataclasses.make_dataclass("Order", ["id", "lines"])
Colour = enum.Enum("Colour", {"RED": "red"})


class Receipt(pydantic.BaseModel):
    charge_id: str = pydantic.Field(alias="chargeId")


class Payout(pydantic.BaseModel):
    account: pydantic.SecretStr


#: the id in the key, the argument and the result
CALLS = {
    "scalars": ("order:7001", *[[None, True, -0.0, 1e21, 0.1, 2**70, "é\u2028😀"]] * 2),
    "containers": ("trade:7001", *[collections.OrderedDict(b=(1, 2), a=collections.Counter("aa"))] * 2),
    "objects": ("sent:7001", *[Order(uuid.UUID(int=7), [Colour.RED, collections.namedtuple("Pair", "a b")(1, 2)])] * 2),
    "model": ("caller:7001", *[Receipt(chargeId="ch_1")] * 2),
    "like a tag": (uuid.UUID(int=7), {"$onced": "set", "value": []}, None),
    "task": (12345678, 1, 1),
    "task of a caller": ("ann@example.com", 1, 1),
    "secret": ("order:7001", *[Payout(account="A")] * 2),
    "decimal": ("order:7001", 1, Order(uuid.UUID(int=7), (Decimal("10.50"),))),
}
CORRECTED = {"secret": {"reserve", "commit", "gives"}, "decimal": {"commit"}, "objects": {"reserve"}, "model": {"reserve"}}


def call_and_capture_requests(name, cluster):
    """Returns what a call sends and gives."""
    (id, argument, result), seen, answer = CALLS[name], {}, cluster.answer

    def capture_request(method, path, body):
        seen[path.rsplit("/", 1)[1]] = {member: v for member, v in body.items() if member not in ("holder", "attemptId", "token")}
        return answer(method, path, body)

    def charge(id, argument, *more, currency="EUR", **others):
        return result

    cluster.answer, client = capture_request, cluster.client()
    callers = {"task": "none", "task of a caller": lambda *_, **__: 7}
    wrap = onced.celery.once(client, key="{id}", caller=callers[name]) if name in callers else client.once(key="{id}")
    seen["gives"] = repr(wrap(charge)(id, argument, 3, note="n"))
    return seen


class Released(unittest.TestCase):
    def setUp(self):
        self.rows = [row for file in pathlib.Path(__file__).with_name("released").iterdir() for row in json.loads(file.read_text()).items()]
        self.assertEqual(dict(self.rows).keys(), CALLS.keys())

    def test_calls_send_what_the_released_client_sent(self):
        for name, old in self.rows:
            new = call_and_capture_requests(name, oncedtest.Cluster())
            self.assertLessEqual({part for part in old if old[part] != new[part]}, CORRECTED.get(name, set()), name)
            self.assertEqual(dict(new["reserve"], requestHash=""), dict(old["reserve"], requestHash=""))

    def test_records_of_the_released_client_are_replayed(self):
        for name, old in self.rows:
            cluster = oncedtest.Cluster()
            _, grant = cluster.answer("POST", "/v1/namespaces/default/reserve", {**old["reserve"], "attemptId": "old"})
            cluster.answer("POST", "/v1/namespaces/default/commit", {**old["commit"], "token": grant["token"]})
            if "response" in old["commit"]:
                new = call_and_capture_requests(name, cluster)
                self.assertEqual((new["gives"], new.get("commit")), (old["gives"], None))
            else:
                self.assertRaises(onced.NotReplayable, call_and_capture_requests, name, cluster)


if __name__ == "__main__":
    if sys.argv[1:] == ["write"]:
        print("{\n" + ",\n".join(f'  "{name}": {json.dumps(call_and_capture_requests(name, oncedtest.Cluster()))}' for name in CALLS) + "\n}")
    else:
        unittest.main()
