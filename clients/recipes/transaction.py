"""Places an order once, in PostgreSQL. If a call raises NotStarted, InFlight or Uncertain, call
again: it places the order, or returns the receipt of the one that was placed.

The database needs the table onced_effects (docs/code/postgres.md).
"""


def orders(client, conn):
    """conn is a connection of psycopg."""

    @client.tx(conn, key="order:{id}")
    def place(id, amount):
        receipt = f"receipt of {id}"
        conn.execute("INSERT INTO orders (key, amount, receipt) VALUES (%s, %s, %s)", (f"order:{id}", amount, receipt))
        return receipt

    return place
