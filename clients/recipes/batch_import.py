"""Books each row of a file once. It can be started again after a crash: rows that are booked
are skipped."""

import re

from onced import Error
from sorting import AGAIN, PERSON, sort


def import_rows(client, file, rows, book, name):
    """Returns the rows that need a person. If it raises an error, start it again.

    name: is part of the keys, so that no other import passes for this one. Never add or change the
        name of one that has run: its keys would change, and its work could run again. One that has
        run without a name keeps its keys with "".
    """
    if not re.fullmatch(r"[A-Za-z0-9._-]*", name):
        raise ValueError("a name may have only letters, digits and . _ -")

    @client.once(key=(f"import:{name}:" if name else "") + "{file}:{row[id]}", operation="book", request=lambda file, row: row)
    def once(file, row):
        book(row)

    doubtful = []
    for row in rows:
        try:
            once(file, row)
        except Error as e:
            if sort(e) == AGAIN:
                raise
            if sort(e) == PERSON:
                doubtful.append(row)
    return doubtful
