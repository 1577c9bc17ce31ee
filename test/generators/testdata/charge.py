"""Releases the first attempt, commits the second and then replays, with the client that openapi-python-client has generated."""

import os

from generated import Client
from generated.api.data import commit, release, reserve
from generated.models import Answer, Commit, Release, Reserve

client = Client(base_url=os.environ["ONCED_ENDPOINTS"].split(",")[0])
key = os.environ["KEY"]

answer = reserve.sync("default", client=client, body=Reserve(key=key, lease="90s", request={"amount": 1250}))
assert isinstance(answer, Answer), answer
if answer.outcome == "reserved":
    assert answer.exclusive is True
    print("reserved for", answer.lease_remaining)
    if answer.attempt == 1:
        answer = release.sync("default", client=client, body=Release(key=key, token=answer.token))
    else:
        answer = commit.sync("default", client=client, body=Commit(key=key, token=answer.token, response={"state": "charged"}))
    assert isinstance(answer, Answer), answer
    print(answer.outcome)
else:
    print(answer.outcome, answer.record.response["state"])
