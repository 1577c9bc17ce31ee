"""The service with the WSGI middleware. The server mounts it at SCRIPT_NAME."""

from typing import Any

from flask import Flask, Response, abort, request, send_file
from handler import METHODS, NAMESPACE, Mapped, Run, outer_headers, rules
from onced import Onced
from onced.wsgi import Idempotent


def handle(rest: str) -> Response:
    if "X-Refuse" in request.headers:
        return Response(status=401)
    run = Run(dict(request.headers), request.get_data())
    if run.do == "throw":
        abort(run.status)
    if run.do == "file":
        return send_file(run.file, dict(run.headers)["Content-Type"])
    response = Response(run.parts() if run.streams else run.body, run.status, run.headers)
    if run.goes_on:
        response.call_on_close(run.go_on)
    return response


def app(environ: dict[str, Any], start_response: Any) -> Any:
    added = outer_headers(environ.get("HTTP_ORIGIN"))
    return shop(environ, lambda status, headers, *more: start_response(status, [*headers, *added.items()], *more))


shop = Flask(__name__)
shop.register_error_handler(Mapped, lambda error: ("", error.args[0]))
shop.wsgi_app = Idempotent(shop.wsgi_app, client=Onced(namespace=NAMESPACE), **rules(lambda environ: environ.get("HTTP_X_USER")))
for path in "/bare/<path:rest>", "/guarded/<path:rest>", "/starred/<path:rest>", "/orders/<rest>/pay":
    shop.add_url_rule(path, view_func=handle, methods=METHODS)
