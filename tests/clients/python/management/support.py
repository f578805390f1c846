"""An HTTP client that follows no redirect, and a test case with a virtual host of its own."""

import base64
import collections
import faulthandler
import http.client
import json
import os
import time
import unittest
import uuid
from urllib.parse import urlencode, urlsplit

import pika

URLS = os.environ["MANAGEMENT_URLS"].split()
URIS = os.environ["AMQP_URIS"].split()
GUEST = ("guest", "guest")

Answer = collections.namedtuple("Answer", "status headers text")

# pika can wait for ever.
faulthandler.dump_traceback_later(300, exit=True)


def request(method, path, body=None, *, user=GUEST, at=URLS[0], headers=()):
    headers = {"Content-Type": "application/json", **dict(headers)}
    if user:
        headers["Authorization"] = "Basic " + base64.b64encode(":".join(user).encode()).decode()
    connection = http.client.HTTPConnection(urlsplit(at).netloc, timeout=35)
    try:
        connection.request(method, path, json.dumps(body) if isinstance(body, dict) else body, headers)
        response = connection.getresponse()
        return Answer(response.status, response.headers, response.read().decode(errors="replace"))
    finally:
        connection.close()


def api(status, method, path, body=None, **options):
    """Calls the API, checks the status, and returns the decoded answer."""
    answer = request(method, f"/api/{path}", body, **options)
    assert answer.status == status, f"{method} {path[:200]} gave {answer.status}, not {status}: {answer.text[:500]}"
    return json.loads(answer.text) if answer.text else None


def get(path, **options):
    """Reads at another broker than the one that changes go to."""
    return api(200, "GET", path, **{"at": URLS[1], **options})


def sign_in(user, then="/"):
    form = urlencode({"user": user[0], "password": user[1], "next": then})
    return request("POST", "/login", form, user=None, headers={"Content-Type": "application/x-www-form-urlencoded"})


def cookie_of(user):
    return {"Cookie": sign_in(user).headers["Set-Cookie"].split(";")[0]}


def page(path, cookie, **options):
    return request("GET", path, user=None, headers=cookie, **options)


def eventually(read, wanted, seconds=15):
    deadline = time.monotonic() + seconds
    while (got := read()) != wanted:
        assert time.monotonic() < deadline, f"after {seconds} s it is {got}, not {wanted}"
        time.sleep(0.1)


def unique():
    return f"test-{uuid.uuid4().hex[:8]}"


def names(rows):
    return [row["name"] for row in rows]


class Case(unittest.TestCase):
    maxDiff = None

    def setUp(self):
        self.vhost = self.create("vhosts")

    def create(self, kind, body=None):
        name = unique()
        api(201, "PUT", f"{kind}/{name}", body)
        self.addCleanup(request, "DELETE", f"/api/{kind}/{name}")
        return name

    def user(self, tags, may=".*"):
        name = self.create("users", {"password": "open sesame", "tags": tags})
        api(201, "PUT", f"permissions/{self.vhost}/{name}", {"configure": may, "write": may, "read": may})
        return name, "open sesame"

    def queue(self, name="jobs", bodies=(), arguments=None):
        """Declares and fills a queue, and returns its path."""
        path = f"queues/{self.vhost}/{name}"
        api(201, "PUT", path, {"durable": True, "arguments": arguments or {}})
        for body in bodies:
            self.assertEqual(self.publish(name, body), {"routed": True})
        return path

    def publish(self, key, body, properties=None, status=200, **options):
        message = {"routing_key": key, "properties": properties or {}, "payload_encoding": "base64"}
        message["payload"] = base64.b64encode(body).decode()
        return api(status, "POST", f"exchanges/{self.vhost}/amq.default/publish", message, **options)

    def messages(self, queue, mode="ack_requeue_true", count=10, status=200, **options):
        return api(status, "POST", f"{queue}/get", {"count": count, "ackmode": mode, "encoding": "auto"}, **options)

    def channel(self, user=GUEST):
        parameters = pika.URLParameters(URIS[2])
        parameters.virtual_host, parameters.credentials = self.vhost, pika.PlainCredentials(*user)
        parameters.client_properties = {"connection_name": "billing"}
        connection = pika.BlockingConnection(parameters)
        self.addCleanup(lambda: connection.is_open and connection.close())
        return connection.channel()

    def assertHas(self, row, **wanted):
        self.assertEqual({key: row.get(key) for key in wanted}, wanted)
