"""For shared_test.go: calls tx for each key. The test judges the records."""

import contextlib
import os
import sys
from decimal import Decimal

import onced
import psycopg

VALUES = {"nothing": None, "numbers": [2**53 + 1, 10.0], "text": "\0'\"<" + "é" * 30_000, "tags": [Decimal("10.50"), {"$onced": 1}], "omitted": object()}

with onced.Onced(sys.argv[1], discovery=False) as client, psycopg.connect(os.environ["ONCED_TEST_POSTGRES"], options="-c search_path=gotx") as conn:
    @client.tx(conn, key="{key}", request=lambda key: key)
    def place(key):
        conn.execute("SELECT nextval('runs')")
        verdict, value, *_ = key.split(".")
        if verdict == "failed":
            raise onced.Failed("declined", VALUES[value])
        return VALUES[value]

    for key in sys.argv[2:]:
        with contextlib.suppress(onced.Failed, onced.NotReplayable, onced.Unrecorded):
            place(key)
