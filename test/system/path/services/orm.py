"""A service that writes its line with SQLAlchemy, in the transaction of tx. orm.cjs does the same."""

import json
import os
import signal
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import onced
from sqlalchemy import create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column


class Base(DeclarativeBase):
    pass


class Line(Base):
    __tablename__ = "ledger"
    line: Mapped[int] = mapped_column(primary_key=True)  # only for SQLAlchemy: the table has no key
    order_id: Mapped[int]


engine = create_engine(os.environ["LEDGER"].replace("postgresql:", "postgresql+psycopg:"))
client = onced.Onced(namespace="orm")


def pay(key: str, payment: dict[str, int], trouble: str) -> tuple[int, dict[str, str], str]:
    """Returns the status, headers and body that a guard would give."""
    headers = {"Idempotent-Replayed": "true", "Onced-Outcome": "committed"}

    def write() -> str:
        del headers["Idempotent-Replayed"]
        time.sleep(payment["beforeMs"] / 1000)
        if trouble == "before":
            raise RuntimeError("trouble before the effect")
        line = Line(order_id=payment["order"])
        session.add(line)
        session.flush()
        time.sleep(payment["afterMs"] / 1000)
        if trouble == "after":
            raise RuntimeError("trouble after the effect")
        return f"order {line.order_id} line {line.line};"

    with Session(engine) as session:
        try:
            receipt = client.tx(session, key=lambda: key, operation="pay", request=lambda: payment)(write)()
        except onced.Unrecorded as e:
            if not e.value:
                return 503, {}, json.dumps({"code": e.code})
            receipt, headers = e.value, {"Onced-Outcome": "unrecorded"}
        except onced.Uncertain as e:
            return 409, {"Retry-After": "1"} if e.redrive_until else {}, json.dumps({"code": e.code, "detail": str(e)})
        except (onced.InFlight, onced.NotStarted, onced.Unavailable) as e:
            return 503, {}, json.dumps({"code": e.code})
        except onced.Error as e:
            return 422, {}, json.dumps({"code": e.code})
    return 201, {**headers, "X-Receipt": receipt}, receipt * payment["copies"]


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        self.respond(200, {}, "")

    def do_POST(self) -> None:
        payment = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.respond(*pay(f"{self.headers['X-Customer']}:{self.headers['Idempotency-Key']}", payment, self.headers.get("X-Trouble", "")))

    def do_PUT(self) -> None:
        self.do_POST()

    def respond(self, status: int, headers: dict[str, str], body: str) -> None:
        self.send_response(status)
        for name, value in {**headers, "Content-Length": str(len(body))}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body.encode())

    def log_request(self, *_: Any, **__: Any) -> None:
        pass


class Server(ThreadingHTTPServer):
    request_queue_size = 128


signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # calls that it cuts off are settled by their retries
Server(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
