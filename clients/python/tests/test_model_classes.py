"""The class of a model and its set fields count, and records of 0.9.0 are still replayed."""

import collections
import dataclasses
import typing
import unittest
from typing import Annotated, Any, NamedTuple, Optional, Protocol, TypedDict

import oncedtest
import pydantic
from onced import Conflict, NotStarted, Refused, Unavailable, Uncertain, attempt, canonical


def as_dataclass(name, bases=(), **fields):
    return dataclasses.make_dataclass(name, list((fields or {"amount": int}).items()), bases=bases, frozen=True)


def as_model(name, bases=(), **fields):
    return pydantic.create_model(name, __base__=bases or None, **{name: (kind, ...) for name, kind in (fields or {"amount": int}).items()})


def as_named_tuple(name, bases=()):
    return type(name, bases, {}) if bases else collections.namedtuple(name, "amount")


class Command(Protocol):
    amount: int


class Patch(pydantic.BaseModel):
    plan: Optional[str] = None
    limit: Optional[int] = None


class Change(pydantic.BaseModel):
    patches: list[Patch]


class Comparing(unittest.TestCase):
    def setUp(self):
        self.cluster, self.runs = oncedtest.Cluster(), []

    def guard(self, annotation=None, **options):
        def run(value):
            self.runs.append(value)
            return "receipt"

        run.__annotations__ = {} if annotation is None else {"value": annotation}
        return self.cluster.client().once(key="order-7001", operation="run", **options)(run)

    def assert_differ(self, annotation, first, second, **options):
        for one, other in (first, second), (second, first):
            self.setUp()
            run = self.guard(annotation, **options)
            self.assertEqual([run(one), run(one)], ["receipt"] * 2)
            self.assertRaises(Conflict, run, other)
            self.assertEqual(len(self.runs), 1)

    def stored_digest(self):
        return self.cluster.client().get("order-7001")["requestHash"]

    def claim_as_released_client(self, request, then="commit"):
        """Calls without the header Onced-Digest-Version."""
        reserve = {"key": "order-7001", "operation": "run", "requestHash": canonical.digest(request), "attemptId": "old", "redriveFor": "1h"}
        _, grant = self.cluster.answer("POST", "/v1/namespaces/default/reserve", reserve)
        self.cluster.answer("POST", "/v1/namespaces/default/" + then, {"key": "order-7001", "token": grant["token"], "response": "old"})
        return grant["effectId"]


class Classes(Comparing):
    def test_the_class_counts_wherever_several_are_allowed(self):
        for make in as_dataclass, as_model, as_named_tuple:
            Capture, Refund = make("Capture"), make("Refund")
            capture, refund = Capture(amount=10), Refund(amount=10)
            for annotation in None, Any, object, Command, typing.TypeVar("T"), Capture | Refund, "Capture | Refund", "Unknown", "not Python":
                with self.subTest(make=make, annotation=annotation):
                    self.assert_differ(annotation, capture, refund)
            for annotation, around in (
                (list[Capture | Refund], lambda v: [v]), (list, lambda v: [v]), (list[Capture] | list[Refund], lambda v: [v]),
                (dict[str, Any], lambda v: {"a": v}), (tuple[Capture, Any], lambda v, capture=capture: (capture, v)), (None, lambda v: {7: v}),
                *((box, lambda v, box=box: box(command=v)) for box in (as_dataclass("Box", command=Capture | Refund), as_model("Box", command=Any))),
            ):
                with self.subTest(make=make, annotation=annotation):
                    self.assert_differ(annotation, around(capture), around(refund))
            self.assert_differ(Capture, capture, make("Partial", (Capture,))(amount=10))
            self.assert_differ(Capture, capture, refund, request=lambda value: value)
        self.assert_differ(None, {as_dataclass("Capture")(10)}, {as_dataclass("Refund")(10)})

    def test_the_class_counts_in_variable_arguments(self):
        capture, refund = as_dataclass("Capture")(10), as_dataclass("Refund")(10)
        run = self.cluster.client().once(key="order-{n}")(lambda n, *args, **kwargs: 1)
        self.assertEqual([run(7001, capture), run(7002, command=capture)], [1, 1])
        self.assertRaises(Conflict, run, 7001, refund)
        self.assertRaises(Conflict, run, 7002, command=refund)

    def test_the_only_class_is_digested_as_its_fields(self):
        for make in as_dataclass, as_model:
            Order = make("Order")
            order, fields = Order(amount=10), {"amount": 10}
            Keyed = TypedDict("Keyed", {"a": Order})
            type Orders = list[Order]

            class Pair(NamedTuple):
                first: Order

            for annotation, around in (
                *((one, lambda v: v) for one in (Order, Order | None, Order | int, Annotated[Order, "x"], "Order", "Optional['Order']", "shop.Order | None")),
                *((many, lambda v: [v, v]) for many in (list[Order], Orders, tuple[Order, ...], "Sequence[Order] | None", "tuple[Order, ...]")),
                (dict[str, Order], lambda v: {"a": v}), (Keyed, lambda v: {"a": v}), (Pair, Pair),
                *((box, lambda v, box=box: {"order": v} if type(v) is dict else box(order=v)) for box in (as_dataclass("Box", order="Order"), as_model("Box", order=Order))),
            ):
                with self.subTest(make=make, annotation=annotation):
                    self.setUp()
                    self.guard(annotation)(around(order))
                    self.assertEqual(self.stored_digest(), canonical.digest({"value": around(fields)}))

    def test_an_alias_means_the_same_whenever_the_first_call_comes(self):
        order, digests = as_dataclass("Order")(10), set()
        for is_early in True, False:
            self.setUp()
            module = {"client": self.cluster.client()}
            exec("@client.once(key='order-7001')\ndef run(value: Later, other: 'Later'): ...", module)
            module.update({} if is_early else {"Later": type(order)})
            module["run"](order, order)
            digests.add(self.stored_digest())
        self.assertEqual(len(digests), 1)

    def test_a_function_can_get_annotations(self):
        Order = as_dataclass("Order")
        self.assertEqual([self.guard()(Order(10)), self.guard(Order)(Order(10)), len(self.runs)], ["receipt", "receipt", 1])

    def test_a_class_can_be_moved(self):
        for module in "shop.models", "shop.orders":
            self.guard()(dataclasses.make_dataclass("Order", ["amount"], module=module)(10))
        self.assertEqual(len(self.runs), 1)

    def test_classes_that_only_their_modules_tell_apart_are_refused(self):
        first, second = as_dataclass("Order"), as_dataclass("Order")
        self.assertRaisesRegex(Refused, "two classes that have the name Order", self.guard(first | second), first(10))


class SetFields(Comparing):
    def test_set_fields_count_at_any_depth(self):
        for annotation, around in (Patch, lambda v: v), (Change, lambda v: Change(patches=[v])), (None, lambda v: {"a": [v]}):
            self.assert_differ(annotation, around(Patch(plan="pro")), around(Patch(plan="pro", limit=None)))

    def test_a_model_with_a_required_field_has_no_set_fields(self):
        Order = pydantic.create_model("Order", amount=(int, ...), note=(Optional[str], None))
        run = self.guard(Order)
        self.assertEqual([run(Order(amount=1)), run(Order(amount=1, note=None)), len(self.runs)], ["receipt", "receipt", 1])

    def test_a_field_can_be_added(self):
        Before = pydantic.create_model("Patch", plan=(Optional[str], None))
        for annotations in (Before, Patch), (None, None):
            self.setUp()
            self.guard(annotations[0])(Before(plan="pro"))
            run = self.guard(annotations[1], added_fields=["limit"])
            self.assertEqual([run(Patch(plan="pro")), len(self.runs)], ["receipt", 1])
            self.assertRaises(Conflict, run, Patch(plan="pro", limit=None))


class ReleasedRecords(Comparing):
    def test_they_are_replayed_also_with_an_added_field(self):
        for fields in {"plan": "pro", "limit": None}, {"plan": "pro"}:
            self.setUp()
            self.claim_as_released_client({"value": fields})
            self.assertEqual(self.guard(added_fields=["limit"])(Patch(plan="pro")), "old")
            self.assertRaises(Conflict, self.guard(), Patch(plan="free"))

    def test_the_same_digest_from_this_version_is_other_work(self):
        for fields in {"plan": "pro", "limit": None}, {"plan": "pro"}:
            self.assert_differ(None, fields, Patch(plan="pro"))

    def test_they_are_redriven_and_then_replayed(self):
        effect_id, sent = self.claim_as_released_client({"value": {"plan": None, "limit": None}}, then="doubt"), []

        @self.cluster.client().once(key="order-7001", redrive_for="1h")
        def run(value):
            sent.append(attempt().effect_id)
            if len(sent) == 1:
                raise NotStarted()

        self.cluster.advance("1m")
        self.assertRaises(Uncertain, run, Patch())
        self.cluster.advance("1m")
        self.assertEqual([run(Patch()), run(Patch()), sent], [None, None, [effect_id] * 2])

    def test_one_that_cannot_be_read_is_no_conflict(self):
        self.claim_as_released_client({"value": {"amount": 10}})
        answer, away = self.cluster.answer, (503, {"status": 503, "code": "idempotency_unavailable", "applied": "no"})
        self.cluster.answer = lambda method, path, body: away if "/records/" in path else answer(method, path, body)
        run = self.cluster.client(budget=0.05).once(key="order-7001", operation="run")(lambda value: self.fail())
        self.assertRaises(Unavailable, run, as_dataclass("Order")(10))


if __name__ == "__main__":
    unittest.main()
