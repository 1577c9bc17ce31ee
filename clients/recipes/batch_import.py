"""Books each row of a file once. It can be started again after a crash: rows that are booked
are skipped."""

from onced import Error
from sorting import AGAIN, PERSON, sort


def import_rows(client, file, rows, book):
    """Returns the rows that need a person. If it raises an error, start it again."""

    @client.once(key="{file}:{row[id]}", operation="book", request=lambda file, row: row)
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
