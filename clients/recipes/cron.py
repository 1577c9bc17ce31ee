"""A job that runs once a night, although cron starts it on every machine. The others wait
for it and get its result."""

import re

from onced import Error
from sorting import DONE, sort


def nightly(client, job, name):
    """Returns a function that gets the date. Its result is None if the job has run and its result was not kept.

    name: is part of the keys, so that no other job passes for this one. Never add or change the
        name of one that has run: its keys would change, and its work could run again. One that has
        run without a name keeps its keys with "".
    """
    if not re.fullmatch(r"[A-Za-z0-9._-]*", name):
        raise ValueError("a name may have only letters, digits and . _ -")

    @client.once(
        key=f"job:{name}:{{date}}" if name else "nightly:{date}",
        lease="5m",  # if the machine dies, the others notice it after this time
        wait="1h",  # longer than the job takes
    )
    def nightly(date):
        return job()

    def run(date):
        try:
            return nightly(date)
        except Error as e:
            if sort(e) != DONE:
                raise
            return None

    return run
