"""Compares the fakes for unit tests with the real state machine: python3 fakes.py MACHINE
FAKE...

Thousands of random calls in two namespaces, with jumps of the clock between them, go to all servers. Each
server must answer like the machine. Set SEED for other calls.
"""

import http.client
import json
import os
import random
import sys
from urllib.parse import urlsplit

KEYS = 4  # at a time in each namespace; they are replaced by new ones after a while
CALLS = 5000
JUMPS = ["1ms", "1s", "20s", "31s", "30m", "25h"] * 3 + ["193h"]
NAMESPACES = ["default", "shop"]  # the second is created by its first use, and keeps its keys for ever at times


class RoughMilliseconds(int):
    """Equals a time that is less than 10 ms away. Rounding would separate neighbours such as 125 and 126."""

    def __eq__(self, other: object) -> bool:
        return isinstance(other, int) and abs(self - other) < 10


class Server:
    def __init__(self, url):
        self.url = url
        at = urlsplit(url)
        self.connection = http.client.HTTPConnection(at.hostname, at.port, timeout=20)
        self.tokens = {}  # by attempt: each server has its own
        self.effects = {}  # and its own effect ids, which are numbered to compare them

    def post(self, path, body, method="POST"):
        self.connection.request(method, path, json.dumps(body), {"Content-Type": "application/json"})
        answer = self.connection.getresponse()
        text = answer.read()
        return answer.status, json.loads(text) if text else {}

    def play(self, namespace, op, body, attempt):
        token = self.tokens.get((namespace, body["key"], attempt), "1")
        if op == "get":
            return self.get(namespace, body["key"], token)
        if op not in ("reserve", "abandon"):
            body = dict(body, token=token)
        status, told = self.post(f"/v1/namespaces/{namespace}/{op}", body)
        if "token" in told:
            self.tokens[namespace, body["key"], told["attempt"]] = told["token"]
        record = told.get("record") or {}
        seen = {name: told.get(name) for name in ("outcome", "code", "attempt", "resumed", "verdict", "redrives")}
        seen.update(self.effect(told))
        if status < 300:
            seen.update({name: record.get(name) for name in ("status", "response", "errorCode", "responseOmitted", "attempt")})
        if "leaseRemainingMs" in told:
            seen["lease"] = RoughMilliseconds(told["leaseRemainingMs"])
        seen["before"] = (told.get("previousAttempt") or {}).get("ended")
        return status, seen

    def effect(self, told):
        return {"effect": told.get("effectId") and self.effects.setdefault(told["effectId"], len(self.effects)), "window": "redriveUntil" in told}

    def caller_in_use(self, namespace):
        return self.post("/v1/namespaces/" + namespace, {}, "GET")[1]["callerInUse"]

    def get(self, namespace, key, token):
        status, told = self.post(f"/v1/namespaces/{namespace}/records/{key}", {}, "GET")
        seen = {name: told.get(name) for name in ("code", "status", "response", "errorCode", "attempt", "unbound")}
        uncertain = told["status"] == "uncertain"
        if uncertain:
            seen.update(self.effect(told), redrives=told.get("redrives"), redrivable=told.get("redrivable"))
        return status, {**seen, "outcome": None, "doubted": bool(told.get("doubtedAt")), "token": uncertain and told["token"] == token}


def call(dice, key, attempts):
    """Returns a random call."""
    redriven = key[-1] in "01"  # these keys are seldom settled, so that they have many attempts
    weights = [16, 0.3, 1, 2, 4, 8, 1, 3, 3] if redriven else [10, 2, 1, 3, 3, 1, 2, 3, 3]
    op = dice.choices(["reserve", "commit", "fail", "release", "extend", "doubt", "resolve", "get", "abandon"], weights)[0]
    body = {"key": key}
    if op == "reserve":
        body.update(attemptId=f"attempt-of-{key}-{dice.randrange(8 if redriven else 4)}", request=dice.choices([1, 2], [9, 1])[0], operation=dice.choices(["pay", "refund"], [19, 1])[0])
        if dice.random() < 0.2:
            body["ttl"] = dice.choice(["1s", "30m", "48h"])
        if dice.random() < 0.1:
            body["credentialHash"] = dice.choice(["aaaa", "bbbb"])
        if dice.random() < (0.9 if redriven else 0.05):
            body["redriveFor"] = dice.choice(["45500ms", "100500ms", "45m", "720h", "720h", "720h", "720h"])
        if dice.random() < 0.02:
            body["callerEpoch"] = 1
    if op == "abandon":
        body["attemptId"] = f"attempt-of-{key}-{dice.randrange(8 if redriven else 4)}"
    if op in ("reserve", "extend") and dice.random() < 0.3:
        body["lease"] = dice.choice(["1s", "60s", "2h"])
    if op in ("commit", "fail"):
        body["response"] = dice.choice([1, {"a": [1, None]}, "x" * 70_000])
        if dice.random() < 0.1:
            body["ttl"] = "1s"
    if op == "fail":
        body["errorCode"] = dice.choice(["declined", "closed"])
    if op == "resolve":
        body.update(verdict=dice.choice(["committed", "failed", "not_applied"]), actor="alice", reason="in the statement")
        if body["verdict"] != "not_applied" and dice.random() < 0.5:
            body["response"] = dice.choice([1, {"a": [1, None]}])
        if body["verdict"] == "not_applied" and dice.random() < 0.3:
            body["sure"] = True
    if (op == "fail" or op == "resolve" and body["verdict"] != "committed") and dice.random() < 0.3:
        body["allAttempts"] = True
    if (op in ("release", "doubt") or body.get("verdict") == "not_applied") and dice.random() < 0.3:
        body["unbound"] = True
    return op, body, dice.choices([attempts, attempts - 1], [9, 1])[0]


def main():
    seed = int(os.environ.get("SEED", "1"))
    dice, servers = random.Random(seed), [Server(url) for url in sys.argv[1:]]
    attempts, log, seen, redrives = {}, {}, set(), 0
    for server in servers:
        server.play("shop", "reserve", {"key": "its-first-key", "attemptId": "its-first-attempt"}, 0)
    for n in range(CALLS):
        if n % 100 == 50:
            policy = {"keepForever": dice.random() < 0.7}
            for server in servers:
                assert server.post("/v1/namespaces/shop", policy, "PUT")[0] == 200
        if dice.random() < 0.1:
            jump = dice.choice(JUMPS)
            for server in servers:
                server.post("/advance?by=" + jump, {})
            for lines in log.values():
                lines.append(jump)
            continue
        key = f"key-{seed}-{n // 150}-{dice.randrange(KEYS)}"
        namespace = dice.choice(NAMESPACES)
        name = namespace, key
        op, body, attempt = call(dice, key, attempts.get(name, 0))
        answers = [server.play(namespace, op, body, attempt) for server in servers]
        if "callerEpoch" in body or n % 100 == 0:
            for server, answer in zip(servers, answers):
                answer[1]["callerInUse"] = server.caller_in_use(namespace)
        redrives += bool(op == "reserve" and answers[0][1]["redrives"] and not answers[0][1]["resumed"])
        attempts[name] = answers[0][1]["attempt"] or attempts.get(name, 0)
        log.setdefault(name, []).append(f"{op} {str(body)[:200]} of attempt {attempt}: {str(answers[0])[:200]}")
        seen.add((op, answers[0][1]["code"] or answers[0][1]["outcome"]))
        for server, answer in zip(servers[1:], answers[1:]):
            if answer != answers[0]:
                sys.exit("\n".join([*log[name], f"SEED={seed}: {server.url} answers", str(answer)[:400], "and the state machine", str(answers[0])[:400]]))
    print(f"{CALLS} calls to {len(servers) - 1} fakes, {len(seen)} kinds of answers, {redrives} redrives, all as the state machine has them")


if __name__ == "__main__":
    main()
