"""A POST with _method does not pass a guard to an application that takes it for a guarded method."""

import asyncio
import hashlib
import io
import tracemalloc
import unittest

import django
import fastapi
import flask
import httpx
import onced.asgi
import onced.django
import onced.wsgi
import oncedtest
from django.conf import settings
from django.core.handlers.wsgi import WSGIRequest
from django.http import HttpResponse
from django.test import RequestFactory, override_settings
from support import capture_warnings
from werkzeug.test import create_environ

settings.configure(ALLOWED_HOSTS=["*"])
django.setup()

FORM, MULTIPART = "application/x-www-form-urlencoded", "multipart/form-data; boundary=b=1"
RULES = {"caller": "none", "paths": ["/pay"], "methods": ["PATCH"], "max_body": 1000}
LARGE = "x" * 200_000


def multipart(*parts, boundary="b=1"):
    return "".join(f"--{boundary}\r\nContent-Disposition: form-data; {names}\r\n\r\n{value}\r\n" for names, value in parts) + f"--{boundary}--\r\n"


REFUSED = [
    ("/pay?_method=get&%5FMethod=p%41tch", "application/json", "{}"),
    ("/pay", FORM, "_method=patch"),
    ("/pay/1", FORM.upper() + "; charset=utf-8", "_method=put&%5fMETHOD=+P%61tch&_method=get"),
    ("/pay", FORM, f"a={LARGE}&_method=patch"),
    ("/pay", MULTIPART, multipart(("name=_METHOD", "Patch"))),
    ("/pay", 'multipart/form-data; boundary="b=1"', multipart(('name="f"; filename="a"', LARGE), ('name="_method"', "patch"))),
]
PASSED = [
    ("/other?_method=patch", FORM, "_method=patch"),
    ("/pay", FORM, ""),
    ("/pay", FORM, "_method=delete&payment_method=patch&_method=patchwork&a=%"),
    ("/pay", "application/json", '{"_method":"patch","a":"&_method=patch&"}'),
    ("/pay", MULTIPART, multipart(('name="f"; filename="_method"', "patch"))),
    ("/pay", MULTIPART, multipart(('name="f"; filename="a"', LARGE + "\r\n" + multipart(('name="_method"', "patch"), boundary="c")))),
]


class MethodField(unittest.TestCase):
    def setUp(self):
        self.cluster, self.bodies = oncedtest.Cluster(), []
        self.client = self.cluster.client()
        self.addCleanup(self.client.close)

    def post_to_flask(self, url, kind, body, outer=None, **rules):
        app = flask.Flask("shop")
        app.logger.disabled = True
        app.post("/<path:_>")(lambda _: str(self.bodies.append(flask.request.get_data())))
        app.wsgi_app = onced.wsgi.Idempotent(app.wsgi_app, client=self.client, **{**RULES, **rules})
        if outer:
            app.wsgi_app = onced.wsgi.Idempotent(app.wsgi_app, client=self.client, **outer)
        response = app.test_client().post(url, data=body, content_type=kind, headers={"Idempotency-Key": "order-0001"} if outer else {})
        return response.status_code, response.data

    def post_to_fastapi(self, url, kind, body, **rules):
        app = fastapi.FastAPI()

        @app.post("/{_:path}")
        async def pay(request: fastapi.Request):
            self.bodies.append(await request.body())

        async def chunks():
            size = 1 + len(body) // 300
            for at in range(0, len(body), size):
                yield body[at:at + size]

        async def post():
            async with self.cluster.async_client() as client:
                transport = httpx.ASGITransport(onced.asgi.Idempotent(app, client=client, **{**RULES, **rules}))
                async with httpx.AsyncClient(transport=transport) as web:
                    return await web.post("http://127.0.0.1" + url, content=chunks(), headers={"Content-Type": kind})

        response = asyncio.run(post())
        return response.status_code, response.content

    def post_to_django(self, url, kind, body, read_before="path", **rules):
        request = RequestFactory().generic("POST", url, body, kind)
        getattr(request, read_before)
        with override_settings(ONCED={"client": self.client, **RULES, **rules}):
            response = onced.django.Idempotent(lambda request: HttpResponse(self.bodies.append(request.body)))(request)
        return response.status_code, response.content

    def test_a_guarded_method_is_refused(self):
        for post in self.post_to_flask, self.post_to_fastapi, self.post_to_django:
            with self.subTest(post.__name__), capture_warnings() as logged:
                for url, kind, body in REFUSED:
                    status, problem = post(url, kind, body.encode())
                    self.assertEqual((status, b'"invalid_request"' in problem, len(self.bodies)), (400, True, 0), body[:80])
                self.assertEqual(["add POST to methods" in line for line in logged], [True])

    def test_other_posts_keep_their_body(self):
        for post in self.post_to_flask, self.post_to_fastapi, self.post_to_django:
            for url, kind, body in PASSED:
                with self.subTest(post.__name__, body=body[:80]), capture_warnings():
                    self.assertEqual((post(url, kind, body.encode())[0], self.bodies.pop()), (200, body.encode()))
            self.assertEqual(post("/pay", FORM, b"_method=patch", methods=["*"], key_required=False)[0], 200)

    def test_json_warns_for_20_routes(self):
        app = onced.wsgi.Idempotent(lambda *_: [], client=self.client, **RULES)
        with capture_warnings() as logged:
            for letter in "aabcdefghijklmnopqrstuvwxyz":
                app(create_environ(f"/pay/{letter}", method="POST", json={}), None)
        self.assertEqual((len(logged), len(set(logged))), (20, 20))
        self.assertRegex(logged[-1], "with JSON.*add POST to methods. Further routes")

    def test_an_override_without_a_key_warns(self):
        app = onced.wsgi.Idempotent(lambda *_: [], client=self.client, **RULES)
        with capture_warnings() as logged:
            for path, method in ("/other", "patch"), ("/pay", "put"):
                app(create_environ(path, method="POST", headers={"X-HTTP-Method": method}), None)
            self.assertEqual(logged, [])
            app(create_environ("/pay", method="POST", headers={"X-HTTP-Method": "patch"}), None)
        self.assertRegex("\n".join(logged), "^.*POST overrides its method.*add POST to methods$")

    def test_a_post_that_an_outer_guard_holds_passes(self):
        self.assertEqual(self.post_to_flask("/pay", FORM, b"_method=patch", outer={"caller": "none"})[0], 200)

    def test_django_has_read_the_form_before(self):
        for member in "body", "POST":
            for url, kind, body in REFUSED:
                with capture_warnings():
                    self.assertEqual(self.post_to_django(url, kind, body.encode(), read_before=member)[0], 400)

    def test_an_upload_takes_bounded_memory(self):
        def hash_upload(environ, _):
            with WSGIRequest(environ).FILES["f"] as upload:
                for chunk in upload.chunks():
                    digest.update(chunk)

        digest, body = hashlib.sha256(), multipart(('name="f"; filename="a"', LARGE * 50)).encode()
        environ = create_environ("/pay", method="POST", input_stream=io.BytesIO(body), content_type=MULTIPART)
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        onced.wsgi.Idempotent(hash_upload, client=self.client, **RULES)(environ, None)
        self.assertLess(tracemalloc.get_traced_memory()[1], len(body) / 3)
        self.assertEqual(digest.digest(), hashlib.sha256(LARGE.encode() * 50).digest())


if __name__ == "__main__":
    unittest.main()
