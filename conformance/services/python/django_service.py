"""The service with the Django middleware, and a view of REST framework. The server mounts it at SCRIPT_NAME."""

from pathlib import Path
from typing import Any

from django.conf import settings
from django.core.exceptions import PermissionDenied
from django.core.wsgi import get_wsgi_application
from django.http import FileResponse, Http404, HttpResponse, StreamingHttpResponse
from django.urls import path
from django.utils.deprecation import MiddlewareMixin
from django.utils.module_loading import import_string
from handler import METHODS, NAMESPACE, Mapped, Run, outer_headers, rules


def handle(request: Any, rest: str) -> Any:
    if "X-Refuse" in request.headers:
        return HttpResponse(status=401)
    chunked = "Transfer-Encoding" in request.headers  # Django itself does not read such a body
    run = Run(request.headers, request.META["wsgi.input"].read() if chunked else request.body)
    if run.do == "throw":
        raise Http404() if run.status == 404 else PermissionDenied()
    if run.do == "file":
        response = FileResponse(Path(run.file).open("rb"), status=run.status)
    elif run.streams:
        response = StreamingHttpResponse(run.parts(), status=run.status)
    else:
        response = HttpResponse(run.body, status=run.status, headers={"Content-Length": len(run.body)})
    for name, value in run.headers:
        if name == "Set-Cookie":
            response.cookies.load(value)
        else:
            response[name] = value
    if run.goes_on:
        response.close = run.go_on
    return response


def outer(get_response: Any) -> Any:
    def serve(request: Any) -> Any:
        response = get_response(request)
        for name, value in outer_headers(request.headers.get("Origin")).items():
            response[name] = value
        return response

    return serve


class ErrorPages(MiddlewareMixin):
    def process_exception(self, request: Any, error: Exception) -> Any:
        return HttpResponse(status=error.args[0]) if isinstance(error, Mapped) else None


settings.configure(
    ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="of a test",
    MIDDLEWARE=[__name__ + ".outer", __name__ + ".ErrorPages", "onced.django.Idempotent"],
    REST_FRAMEWORK={"UNAUTHENTICATED_USER": None, "DEFAULT_AUTHENTICATION_CLASSES": []},
    ONCED={"client": {"namespace": NAMESPACE}, **rules(lambda request: request.headers.get("X-User"))},
)
app = get_wsgi_application()
view = import_string("rest_framework.decorators.api_view")(METHODS)(handle)  # its import reads the settings
view.cls.http_method_names.sort()  # they come from a set, and end up in the header Allow
urlpatterns = [path(route, view) for route in ("bare/<path:rest>", "guarded/<path:rest>", "starred/<path:rest>", "orders/<rest>/pay")]
