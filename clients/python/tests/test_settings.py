"""Durations and token files as people write them."""

import tempfile
import unittest

from onced._values import written
from onced.client import _Token


class Settings(unittest.TestCase):
    def test_days_are_sent_as_milliseconds(self):
        self.assertEqual([written(d) for d in ("7d", "1.5d", "1d12h")], ["604800000ms", "129600000ms", "129600000ms"])

    def test_a_token_file_may_have_a_byte_order_mark(self):
        for encoding in "utf-8", "utf-16-le", "utf-16-be":
            with tempfile.NamedTemporaryFile(buffering=0) as file:
                file.write("\ufeffsecret\r\n".encode(encoding))
                self.assertEqual(_Token(None, file.name)(False), "secret")
