"""Stops run.sh while a customer pays."""

import http.client
import os
import signal
import socket
import unittest

import rig
from shop_script import ShopScript, listens

JSON = {"Content-Type": "application/json"}


class CtrlC(unittest.TestCase):
    def test_a_payment_in_flight_is_finished(self):
        script = ShopScript("examples/fastapi/run.sh", STOP_SECONDS=str(int(rig.PATIENCE)))
        self.addCleanup(script.stop)
        ordering, paying = (http.client.HTTPConnection("127.0.0.1", script.port, timeout=rig.PATIENCE) for _ in range(2))
        self.addCleanup(ordering.close)
        self.addCleanup(paying.close)
        ordering.request("PUT", "/orders/7001", '{"amount":1000}', JSON)
        self.assertLess(ordering.getresponse().status, 300)

        # With 100 Continue, the shop says that it has begun the request and waits for the form.
        form = b'{"submission":"form-1","card":"pm_visa"}'
        paying.request("POST", "/orders/7001/pay", headers={**JSON, "Content-Length": len(form), "Expect": "100-continue"})
        self.assertIn(b" 100 ", paying.sock.recv(64, socket.MSG_PEEK))
        os.killpg(script.process.pid, signal.SIGINT)
        rig.until("the shop takes no more connections", lambda: not listens(script.port))
        os.killpg(script.process.pid, signal.SIGINT)  # an impatient user
        paying.send(form)

        response = paying.getresponse()
        self.assertIn(b'"paid"', response.read())
        self.assertEqual(script.process.wait(rig.PATIENCE), 130)

    def test_a_request_whose_body_never_comes_does_not_keep_the_shop(self):
        script = ShopScript("examples/fastapi/run.sh", STOP_SECONDS="1")
        self.addCleanup(script.stop)
        stalled = http.client.HTTPConnection("127.0.0.1", script.port, timeout=rig.PATIENCE)
        self.addCleanup(stalled.close)
        stalled.request("PUT", "/orders/7001", headers={**JSON, "Content-Length": 15, "Expect": "100-continue"})
        self.assertIn(b" 100 ", stalled.sock.recv(64))

        os.killpg(script.process.pid, signal.SIGINT)
        self.assertEqual(script.process.wait(rig.PATIENCE), 130)


if __name__ == "__main__":
    unittest.main()
