"""Other work never passes for a duplicate, and the same work stays the same after a deploy."""

import asyncio
import contextlib
import dataclasses
import unittest
from typing import Dict, List, Optional
from unittest import mock

import oncedtest
import pydantic
from onced import Conflict, NotStarted, Unavailable, Uncertain, attempt, canonical
from support import capture_warnings


@dataclasses.dataclass
class Line:
    sku: str
    gift: bool = False
    notes: List[str] = dataclasses.field(default_factory=list)


class Order(pydantic.BaseModel):
    coupon: Optional[str] = None
    amount: int
    limit: Optional[int] = 100
    lines: List[Line]
    tags: Dict[str, Optional[str]] = {}


def order(**changes):
    return Order(**{"amount": 10, "lines": [Line("a"), Line("b")], **changes})


class Deploys(unittest.TestCase):
    def test_a_retry_matches_only_while_new_fields_have_their_defaults(self):
        for name, changed, same in (
            ("unchanged", lambda f: f("7001", order()), True),
            ("defaults that are passed", lambda f: f("7001", order(limit=100), currency="eur"), True),
            ("another amount", lambda f: f("7001", order(amount=11)), False),
            ("another currency", lambda f: f("7001", order(), currency="usd"), False),
            ("None for another default", lambda f: f("7001", order(limit=None)), False),
            ("0 for False", lambda f: f("7001", order(), urgent=0), False),
            ("one gift", lambda f: f("7001", order(lines=[Line("a"), Line("b", True)])), False),
            ("None in a dict", lambda f: f("7001", order(tags={"vip": None})), False),
            ("None in the keywords", lambda f: f("7001", order(), more=None), False),
        ):
            for first in None, NotStarted, TimeoutError:
                with self.subTest(name, first=first):
                    self.check_retry_after_deploy(changed, same, first)

    def check_retry_after_deploy(self, changed, same, first):
        cluster, effects = oncedtest.Cluster(), []
        client = cluster.client()

        @client.once(key="charge:{id}", operation="charge", redrive_for="1h")
        def before(id, order):
            effects.append(attempt().effect_id)
            if first:
                raise first()
            return "receipt"

        @client.once(key="charge:{id}", operation="pay", former_operations=["charge"], redrive_for="1h")
        def now(id, order: Order, *, currency="eur", urgent=False, **more):
            effects.append(attempt().effect_id)
            return "receipt"

        with contextlib.suppress(NotStarted, Uncertain):
            before("7001", {"amount": 10, "lines": [{"sku": "a", "notes": []}, {"sku": "b", "notes": []}], "tags": {}})
        client.close()
        cluster.advance("1m")
        for _ in range(2):
            if same:
                self.assertEqual(changed(now), "receipt")
            else:
                self.assertRaises(Conflict, changed, now)
        self.assertEqual(effects, effects[:1] * (2 if same and first else 1))

    def test_only_added_fields_may_be_missing(self):
        for added, same in (["gift", "currency"], True), (["gift"], False), (["currency"], False), ("gift", False), ([], False):
            client = oncedtest.Cluster().client()
            client.once(key="charge:7001", operation="charge")(lambda lines: "receipt")([{"sku": "a", "notes": []}])

            @client.once(key="charge:7001", operation="charge", added_fields=added)
            def now(lines: List[Line], currency="eur"):
                self.fail()

            with self.subTest(added), capture_warnings() as warnings:
                if same:
                    self.assertEqual(now([Line("a")]), "receipt")
                else:
                    self.assertRaises(Conflict, now, [Line("a")])
                self.assertRaises(Conflict, now, [Line("a", gift=True)])
                self.assertEqual(warnings, [])

    def test_added_fields_are_bare_names(self):
        for added in ["lines.gift"], "gift,notes", [""], [Line], True:
            self.assertRaisesRegex(ValueError, "added_fields", oncedtest.Cluster().client().claim, "order-7001", added_fields=added)

    def test_matching_a_record_from_before_a_deploy_warns_once_for_each_operation(self):
        def work(line: Line):
            return "receipt"

        client = oncedtest.Cluster().client()
        with capture_warnings() as warnings:
            for n, (operation, before) in enumerate((("pay", {"sku": "a"}), ("pay", {"sku": "a", "notes": []}), ("ship", {"sku": "a", "notes": []}))):
                for request in before, Line("a"), Line("a"):
                    client.once(key=f"order-700{n}", operation=operation)(work)(request)
            self.assertRaises(Conflict, client.once(key="order-7000", operation="refund")(lambda line: self.fail()), Line("a"))
        self.assertEqual(len(warnings), 2)
        self.assertRegex(warnings[0], r"""'pay' .* added_fields=\["gift", "notes"\]""")
        self.assertRegex(warnings[1], r"""'ship' .* added_fields=\["gift"\]""")

    @mock.patch("onced._former._TIME_SLICE", 0)
    def test_the_search_for_added_fields_yields_to_other_tasks(self):
        async def conflicts():
            client = oncedtest.Cluster().async_client()
            place = client.once(key="order-7001")(lambda order: "receipt")
            await place(order())
            with mock.patch.object(canonical, "digest", wraps=canonical.digest) as digest:
                calls = asyncio.gather(*(place(order(amount=11, lines=[Line("a")] * 20)) for _ in range(8)), return_exceptions=True)
                await asyncio.sleep(0)
                steps = []
                while not calls.done():
                    before = digest.call_count
                    await asyncio.sleep(0)
                    steps.append(digest.call_count - before)
            self.assertEqual({type(error) for error in await calls}, {Conflict})
            self.assertGreater(sum(steps), 500)
            self.assertLessEqual(max(steps), 8)

        asyncio.run(conflicts())

    def test_three_added_fields_are_found_among_seventeen(self):
        names, client = [f"f{i}" for i in range(17)], oncedtest.Cluster().client()
        wide = dataclasses.make_dataclass("Wide", [(name, Optional[int], None) for name in names])
        with client.claim("order-7001", request=dataclasses.make_dataclass("Wide", names[3:])(*[None] * 14)) as claim:
            claim.commit("receipt")
        with client.claim("order-7001", request=wide()) as claim:
            self.assertEqual(claim.response, "receipt")

    def test_added_fields_are_found_in_a_dict_with_non_string_keys(self):
        cart = pydantic.create_model("Cart", lines=(Dict[int, Line], ...))
        old_line = dataclasses.make_dataclass("Line", ["sku"])
        old_cart = pydantic.create_model("Cart", lines=(Dict[int, old_line], ...))
        for before, now in (
            ({10: old_line("a"), 2: old_line("b")}, lambda line: {2: line, 10: Line("a")}),
            (old_cart(lines={10: old_line("a"), 2: old_line("b")}), lambda line: cart(lines={2: line, 10: Line("a")})),
        ):
            client = oncedtest.Cluster().client()
            with client.claim("order-7001", request=before) as claim:
                claim.commit("receipt")
            with client.claim("order-7001", request=now(Line("b"))) as claim:
                self.assertEqual(claim.response, "receipt")
            with self.assertRaises(Conflict), client.claim("order-7001", request=now(Line("b", True))):
                self.fail("it ran")

    def test_a_rename_needs_the_former_name(self):
        client = oncedtest.Cluster().client()
        client.once(key="charge:{id}", operation="charge")(lambda id: "receipt")("7001")
        self.assertRaises(Conflict, client.once(key="charge:{id}", operation="char", former_operations="charged")(lambda id: self.fail()), "7001")
        self.assertEqual(client.once(key="charge:{id}", operation="pay", former_operations="charge")(lambda id: self.fail())("7001"), "receipt")

    def test_a_record_that_cannot_be_read_is_no_conflict(self):
        cluster = oncedtest.Cluster()
        client, answer = cluster.client(budget=0.2), cluster.answer
        cluster.client().once(key="charge:{id}", operation="charge")(lambda id: 1)("7001")
        away = 503, {"status": 503, "code": "idempotency_unavailable", "applied": "no"}
        with mock.patch.object(cluster, "answer", lambda method, path, body: away if "/records/" in path else answer(method, path, body)):
            self.assertRaises(Unavailable, client.once(key="charge:{id}", operation="charge")(lambda id, currency="eur": self.fail()), "7001")


if __name__ == "__main__":
    unittest.main()
