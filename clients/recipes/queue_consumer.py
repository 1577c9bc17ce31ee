"""Handles a message once, however often the queue delivers it."""

import re

from onced import Error, Refused
from sorting import AGAIN, DONE, sort


def consumer(client, handle, to_people, name, redrive_for=None):
    """Returns a function that handles a message and returns whether to acknowledge it.

    to_people: gets the messages that have failed, have no id, or stay uncertain.
    name: is part of the key, so that each subscriber of a topic handles the message. Never add or
        change the name of a consumer that has run: its keys would change, and messages that are
        delivered again would be handled twice. One that has run without a name keeps its keys with "".
    redrive_for: has an uncertain message delivered and handled again for so long. Set it only if
        every effect of handle carries onced.attempt().effect_id (docs/keys/redrive.md).
    """
    if not re.fullmatch(r"[A-Za-z0-9._-]*", name):
        raise ValueError("a consumer's name may have only letters, digits and . _ -")

    @client.once(key=f"consumer:{name}:{{id}}" if name else "message:{id}", operation="handle", redrive_for=redrive_for)
    def once(id, body):
        handle(body)

    def consume(id, body):
        try:
            if id is None or isinstance(id, (str, bytes)) and not id.strip():
                raise Refused("idempotency_key_missing", "the message has no id")
            once(id, body)
        except Error as e:
            if sort(e) == AGAIN:
                return False
            if sort(e) != DONE:
                to_people(id, e)
        return True

    return consume
