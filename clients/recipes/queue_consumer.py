"""Handles a message once, however often the queue delivers it."""

from onced import Error
from sorting import AGAIN, DONE, sort


def consumer(client, handle, to_people):
    """Returns a function that handles a message and returns whether to acknowledge it."""

    @client.once(key="message:{id}", operation="handle")
    def once(id, body):
        handle(body)

    def consume(id, body):
        try:
            once(id, body)
        except Error as e:
            if sort(e) == AGAIN:
                return False
            if sort(e) != DONE:
                to_people(id, e)
        return True

    return consume
