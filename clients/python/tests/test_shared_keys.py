"""Functions and values that would share a key by mistake are refused."""

import enum
import importlib
import pathlib
import runpy
import secrets
import sys
import tempfile
import unittest
from decimal import Decimal
from unittest import mock

import onced.celery
import oncedtest
from onced import Onced, Refused
from onced._arguments import key_of
from support import capture_warnings

HANDLER = "@client.once(key='event:{id}')\ndef handle(id): ...\n"


def billing():
    def handle(id): ...
    return handle


def mail():
    def handle(id): ...
    return handle


class Namesakes(unittest.TestCase):
    def setUp(self):
        self.client = oncedtest.Cluster().client()
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def run_file(self, name, text):
        (self.folder / name).write_text(text)
        runpy.run_path(str(self.folder / name), {"client": self.client})

    def test_a_second_function_with_the_same_key_is_refused(self):
        for guard in (
            lambda client: client.once(key="event:{id}"), lambda client: client.once(key=lambda id: f"event:{id}"),
            lambda client: onced.celery.once(client, key="event:{id}", caller=lambda id: "ann"),
        ):
            namespace = secrets.token_hex(4)
            for _ in range(2):
                guard(Onced("http://127.0.0.1:1", namespace=namespace))(billing())
            self.assertRaisesRegex(ValueError, "mail.* billing.*operation='handle'", guard(Onced("http://127.0.0.1:1", namespace=namespace)), mail())

    def test_a_second_function_in_the_same_file_or_in_another_is_refused(self):
        self.assertRaisesRegex(ValueError, "a.py:3.*a.py:1", self.run_file, "a.py", HANDLER * 2)
        self.assertRaisesRegex(ValueError, "b.py:1.*a.py:1", self.run_file, "b.py", HANDLER)

    def test_an_operation_another_key_namespace_or_cluster_in_memory_allows_it(self):
        cluster = oncedtest.Cluster()
        with capture_warnings() as warnings:
            cluster.client().once(key="event:{id}")(billing())
            cluster.client().once(key="event:{id}", operation="handle")(mail())
            cluster.client().once(key="mail:{id}")(mail())
            cluster.client(namespace="mail").once(key="event:{id}")(mail())
            self.client.once(key="event:{id}")(mail())
            self.assertEqual(warnings, [])
            self.client.once(key="event:{id}:billing")(billing())
            self.assertEqual(len(warnings), 1)

    def test_an_edited_module_can_be_reloaded_and_imported_under_another_name(self):
        self.enterContext(mock.patch.dict(sys.modules, the_client=self))
        self.enterContext(mock.patch.object(sys, "path", [str(self.folder), str(self.folder.parent)]))
        head, late = "from the_client import client\n", "def late(id): ...\n"
        (self.folder / "handlers.py").write_text(head + HANDLER + late)
        module = importlib.import_module("handlers")
        self.client.once(key="late:{id}")(module.late)
        (self.folder / "handlers.py").write_text(head + "\n\n" + HANDLER + late)
        for again in importlib.reload(module), importlib.import_module(self.folder.name + ".handlers"):
            self.client.once(key="late:{id}")(again.late)
            self.assertEqual(again.handle.__wrapped__.__code__.co_firstlineno, 4)

    def test_a_cell_of_a_notebook_can_be_run_again(self):
        notebook = {"client": self.client}
        for file, text in ("<cell 1>", HANDLER), ("<cell 2>", "\n" + HANDLER), ("<cell 2>", HANDLER):
            exec(compile(text, file, "exec"), notebook)
        self.assertIsNone(notebook["handle"](7001))


class MissingParts(unittest.TestCase):
    def setUp(self):
        self.client = oncedtest.Cluster().client()

    def test_the_text_of_a_missing_value_is_refused(self):
        for value in None, float("nan"), Decimal("NaN"), object():
            for key in "payment:{id}", "payment:{id!s}:eur", lambda id: f"payment:{id}", lambda id: f"{id}:payment":
                with self.subTest(value=value, key=key), self.assertRaisesRegex((Refused, ValueError), "part of the key|formed from an object"):
                    self.client.once(key=key, request=lambda id: 1, operation="pay")(lambda id: self.fail())(value)
        for key in "payment:None", "payment-None", "payment:nan:eur":
            self.assertRaisesRegex(Refused, "None or NaN", self.client.claim(key).__enter__)

    def test_ids_that_contain_such_a_text_are_taken(self):
        for id in "Nonesuch", "banana", "nan@example.com", "None-of-these":
            self.assertEqual(self.client.once(key=lambda id: f"payment:{id}", operation="pay")(lambda id: id)(id), id)
        self.assertEqual(self.client.once(key="welcome:{user}")(lambda user: user)("nan"), "nan")

    def test_a_flag_with_unnamed_bits_has_no_former_key(self):
        Right = enum.Flag("Right", {"READ": 1, "WRITE": 2}, boundary=enum.KEEP)
        key = key_of(lambda right: None, "grant:{right}")
        self.assertEqual([getattr(key(Right(bits)), "former", []) for bits in (3, 9, 11)], [["grant:Right.WRITE|READ"], [], []])


if __name__ == "__main__":
    unittest.main()
