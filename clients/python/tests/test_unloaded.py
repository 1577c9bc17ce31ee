"""Models that lack a declared field."""

import dataclasses
import importlib.util
import unittest
from typing import List

import oncedtest
import pydantic
from onced import Conflict, Failed, NotReplayable, Refused, canonical
from support import capture_warnings


class Line(pydantic.BaseModel):
    account: str
    cents: int


class Batch(pydantic.BaseModel):
    lines: List[Line]


@dataclasses.dataclass
class Box:
    content: object


class InMemoryTestCase(unittest.TestCase):
    def setUp(self):
        self.client = oncedtest.Cluster().client()

    def missing_field_warnings(self, request=None, result=None, **options):
        """Returns the warnings about lacking fields of one call."""
        with capture_warnings() as warnings:
            oncedtest.Cluster().client().once(key="pay-7001", operation="pay", **options)(lambda request: result)(request)
        return [line for line in warnings if "model" in line and "lacks" in line]


class PartialModels(InMemoryTestCase):
    def setUp(self):
        super().setUp()
        self.partial = (Line.model_construct if hasattr(Line, "model_construct") else Line.construct)(account="a")

    def test_a_lacking_field_is_named_at_any_depth(self):
        batch = Batch(lines=[])
        batch.lines.append(self.partial)
        for value in self.partial, [self.partial], {"a": (self.partial,)}, {1: Box(self.partial)}, batch:
            with self.subTest(type(value)):
                self.assertRaisesRegex(Refused, "'pay' cannot compare all of Line.cents,", self.missing_field_warnings, value)
                line, = self.missing_field_warnings(result=value)
                self.assertIn("'pay' is recorded without Line.cents,", line)

    def test_a_missing_field_in_the_response_of_a_failure_warns(self):
        def fail():
            raise Failed("closed", self.partial)

        with capture_warnings() as warnings:
            self.assertRaises(Failed, self.client.once(key="pay-7001")(fail))
        self.assertIn("without Line.cents", "".join(warnings))

    def test_whole_models_and_accepted_fields_are_silent(self):
        whole = Batch(lines=[Line(account="a", cents=1)])
        self.assertEqual(self.missing_field_warnings(whole, whole), [])
        self.assertEqual(self.missing_field_warnings(self.partial, unseen_fields=["cents"]), [])

    def test_the_digest_is_that_of_earlier_releases(self):
        self.assertEqual(canonical.digest(self.partial), canonical.digest({"account": "a"}))


@unittest.skipUnless(importlib.util.find_spec("sqlmodel"), "only the current set of scripts/install/frameworks.sh has SQLModel")
class SQLModelRows(InMemoryTestCase):
    @classmethod
    def setUpClass(cls):
        import sqlmodel

        class Payout(sqlmodel.SQLModel, table=True):
            id: int = sqlmodel.Field(default=None, primary_key=True)
            cents: int

        cls.Payout, cls.engine = Payout, sqlmodel.create_engine("sqlite://")
        cls.addClassCleanup(cls.engine.dispose)
        sqlmodel.SQLModel.metadata.create_all(cls.engine)
        cls.Session = sqlmodel.Session

    def test_a_row_expired_by_commit_is_refused_and_is_not_reloaded(self):
        with self.Session(self.engine) as session:
            row = self.Payout(cents=5)
            session.add(row)
            session.commit()
            self.assertRaisesRegex(Refused, "Payout.cents, Payout.id.* session.refresh", self.missing_field_warnings, row)
            self.assertEqual([line.count("Payout.cents, Payout.id") for line in self.missing_field_warnings(result=row)], [1])
            self.assertFalse(session.in_transaction())
        self.assertRaises(Refused, self.missing_field_warnings, row)  # detached

    def test_an_expired_row_reaches_the_first_caller_and_is_not_replayed(self):
        with self.Session(self.engine) as session:
            row = self.Payout(cents=5)
            session.add(row)
            session.commit()
            pay = self.client.once(key="pay-7001")(lambda: Box(row))
            with capture_warnings():
                self.assertEqual(pay()["content"].cents, 5)
            self.assertRaises(NotReplayable, pay)

    def test_refreshing_a_row_compares_its_fields(self):
        runs = []
        pay = self.client.once(key="pay:{order}")(lambda order, payout: runs.append(order) or payout)
        with self.Session(self.engine) as session:
            first, second = self.Payout(cents=5), self.Payout(cents=900)
            session.add_all([first, second])
            session.commit()
            session.refresh(first)
            session.refresh(second)
            self.assertEqual(self.missing_field_warnings(first, first), [])
            self.assertEqual(pay(7001, first)["cents"], 5)
            self.assertRaises(Conflict, pay, 7001, second)
        self.assertEqual(runs, [7001])


if __name__ == "__main__":
    unittest.main()
