"""Receives events whose sender repeats them until it gets a 2xx. The id of an event is its
key. Verify the signature first."""

import logging

from onced import Error
from sorting import AGAIN, PERSON, sort


def webhook(client, handle, to_people=lambda event_id, error: logging.error("event %r needs a person: %s", event_id, error)):
    """Returns a function that gets an event and returns the HTTP status of the answer."""

    @client.once(key="event:{event_id}", operation="webhook", request=lambda event_id, event: event)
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
