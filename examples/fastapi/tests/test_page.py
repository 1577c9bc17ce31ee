"""Does what docs/code/payments.md says. Only the ports are changed.

scripts/install/frameworks.sh current scripts/check/java.sh with python examples/fastapi/tests/test_page.py
"""

import os
import re
import subprocess
import sys
import tempfile
import textwrap
import unittest
from pathlib import Path
from unittest import mock

import rig
import stripe
from onced import NotReplayable, Onced
from shop_script import ShopScript

BLOCKS = re.findall(r"^```(\w+)\n(.*?)^```$", (rig.ROOT / "docs/code/payments.md").read_text(), re.M | re.S)


def blocks(language):
    return [text for marked, text in BLOCKS if marked == language]


class Page(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        script = ShopScript(*blocks("sh")[0].split())
        cls.addClassCleanup(script.stop)
        cls.port, cls.env = script.port, script.env

    def output(self, *command, **env):
        done = subprocess.run(command, cwd=rig.ROOT, env={**self.env, **env}, capture_output=True, text=True, timeout=5 * rig.PATIENCE)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def test_commands(self):
        script = "echo ---\n".join(blocks("sh")[1:])
        script = re.sub(r"127\.0\.0\.1:(80\d\d)", lambda found: f"127.0.0.1:{int(found[1]) - 8080 + self.port}", script)
        self.assertEqual(self.output("bash", "-ec", script), "---\n".join(blocks("text")))

    def test_python_is_that_of_the_shop(self):
        self.assertIn(textwrap.indent(blocks("python")[0], " " * 8), (rig.EXAMPLE / "shop.py").read_text())

    def test_a_caller_goes_on_after_secret_redaction(self):
        intent = stripe.PaymentIntent.construct_from({"id": "pi_1", "object": "payment_intent", "client_secret": "pi_1_secret_2"}, "a key")
        sdk = mock.Mock(**{"v1.payment_intents.create.return_value": intent})
        with Onced(f"http://127.0.0.1:{self.port + 10}") as client, self.assertLogs("onced") as logged:
            names = {"client": client, "stripe": sdk, "NotReplayable": NotReplayable}
            exec(blocks("python")[1], names)
            self.assertEqual([names["intent_id"](8002, 1000) for _ in range(2)], ["pi_1"] * 2)
        self.assertIn("/client_secret", logged.output[0])
        sdk.v1.payment_intents.create.assert_called_once()

    def test_unit_tests(self):
        self.output(sys.executable, "examples/fastapi/test_shop.py", PYTHONPATH="clients/python:clients/recipes")

    def assert_takes_a_payment(self, language, file, *command):
        """The program around the page's function sends a declined form, a good one twice, and a third."""
        (function,) = blocks(language)
        program = self.folder / file
        program.write_text((Path(__file__).parent / "testdata" / f"{file}.txt").read_text().replace("FUNCTION\n", function))
        output = self.output(*command, program, ONCED_ENDPOINTS=f"http://127.0.0.1:{self.port + 10}")
        told = re.fullmatch(r"provider ([0-9a-f]{32}) charge:\w+\ndeclined\nprovider ([0-9a-f]{32}) charge:\w+\npi_1\npi_1\nconflict\n", output)
        self.assertTrue(told and told[1] != told[2], output)

    def test_go(self):
        self.assert_takes_a_payment("go", "charge.go", "go", "run")

    def test_typescript(self):
        (self.folder / "node_modules").mkdir()
        (self.folder / "node_modules/onced").symlink_to(rig.ROOT / "clients/typescript")
        self.assert_takes_a_payment("js", "charge.mjs", "node")

    def test_java(self):
        classpath = os.environ.get("CLASSPATH") or subprocess.check_output(["scripts/check/java.sh", "classpath"], cwd=rig.ROOT, text=True).strip()
        self.assert_takes_a_payment("java", "Charge.java", "java", "-cp", classpath)


if __name__ == "__main__":
    unittest.main()
