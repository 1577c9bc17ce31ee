"""Plays clients/vectors/lifetimes.json with the cluster in memory."""

import json
import pathlib
import unittest

import oncedtest
from onced import Error, Failed, NotStarted, attempt
from support import capture_warnings

VECTORS = json.loads((pathlib.Path(__file__).parents[2] / "vectors/lifetimes.json").read_text())


def run_vector_step(cluster, number, step, effects):
    """Returns which attempt ran, and what the caller got."""
    ran = []

    def work(request):
        ran.append(f"attempt {attempt().number}")
        if "redriveForMs" in step:
            ran.append(f"effect {effects.setdefault(attempt().effect_id, len(effects) + 1)}")
        if step["ends"] != "returns":
            raise {"fails": Failed("prohibited"), "not_started": NotStarted(), "unbound": NotStarted(unbound=True), "unknown": OSError()}[step["ends"]]
        return number

    options = {option: f"{step[name]}ms" for name, option in (("ttlMs", "ttl"), ("redriveForMs", "redrive_for")) if name in step}
    with cluster.client(namespace=step["namespace"]) as client:
        try:
            gets = f"value {client.once(key=step['key'], operation='', **options)(work)(step['request'])}"
        except Error as e:
            gets = f"{e.code} {getattr(e, 'verdict', None) or ''}".strip()
    return ", ".join(ran), gets


class Lifetimes(unittest.TestCase):
    def test_the_fake_responds_as_the_state_machine_does(self):
        self.assertTrue(VECTORS["cases"])
        for case in VECTORS["cases"]:
            with self.subTest(case["name"]):
                cluster, effects = oncedtest.Cluster(keep_forever=case["keepForever"]), {}
                for number, step in enumerate(case["steps"]):
                    if "advanceMs" in step:
                        cluster.advance(f"{step['advanceMs']}ms")
                    else:
                        self.assertEqual(run_vector_step(cluster, number, step, effects), (step.get("ran", ""), step["gets"]), f"step {number}")

    def test_the_fake_warns_of_what_a_real_cluster_redacts(self):
        for result in VECTORS["results"]:
            with capture_warnings() as warnings:
                oncedtest.Cluster().client().once(key="order-7001", operation="pay")(lambda value: value)(result["value"])
            self.assertEqual(["does not redact" in line for line in warnings], [True] * result["redacted"], result)

    def test_the_fake_warns_of_policy_fields_that_it_ignores(self):
        with capture_warnings() as warnings:
            oncedtest.Cluster().answer("PUT", "/v1/namespaces/shop", {"ttl": "1h", "keepForever": True})
        self.assertEqual(["ignores ttl" in line for line in warnings], [True])

    def test_keep_forever_applies_only_to_the_chosen_namespaces(self):
        for options, want in ({}, ["expired", "expired"]), ({"keep_forever": "shop"}, [None, "expired"]), ({"keep_forever": False}, [None, None]):
            cluster = oncedtest.Cluster(**options)
            for namespace in "default", "shop":
                cluster.client(namespace=namespace).once(key="order-7001", operation="pay")(lambda: 1)()
            cluster.advance("9d")
            self.assertEqual([cluster.status("order-7001", namespace) for namespace in ("default", "shop")], want)

    def test_status_finds_a_key_in_any_namespace(self):
        cluster = oncedtest.Cluster()
        for namespace, warns in ("shop", 0), ("mail", 1):
            cluster.client(namespace=namespace).once(key="order-7001", operation="pay")(lambda: 1)()
            with capture_warnings() as warnings:
                self.assertEqual((cluster.status("order-7001"), len(warnings)), ("committed", warns))


if __name__ == "__main__":
    unittest.main()
