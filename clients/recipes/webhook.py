"""Receives events whose sender repeats them until it gets a 2xx. The id of an event is its
key. Verify the signature first."""

import logging
import re

from onced import Error
from sorting import AGAIN, PERSON, sort


def webhook(client, handle, to_people=lambda event_id, error: logging.error("event %r needs a person: %s", event_id, error), name=None):
    """Returns a function that gets an event and returns the HTTP status of the answer.

    name: is required. It is part of the keys, so that no other webhook passes for this one. Never add or change the
        name of one that has run: its keys would change, and its work could run again. One that has
        run without a name keeps its keys with "".
    """
    if name is None:
        raise TypeError("webhook() needs a name")
    if not re.fullmatch(r"[A-Za-z0-9._-]*", name):
        raise ValueError("a name may have only letters, digits and . _ -")

    @client.once(key=f"webhook:{name}:{{event_id}}" if name else "event:{event_id}", operation="webhook", request=lambda event_id, event: event)
    def once(event_id, event):
        handle(event)

    def receive(event_id, event):
        try:
            once(event_id, event)
        except Error as e:
            if sort(e) == PERSON:
                to_people(event_id, e)
            if sort(e) in (AGAIN, PERSON):
                return 503  # the sender will try again
        return 204

    return receive
