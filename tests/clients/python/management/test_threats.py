"""Nobody gets in or sees what is not theirs, and no request harms a broker."""

import gzip
import html
import re
import socket
from urllib.parse import quote, urlsplit

from support import GUEST, URLS, Case, api, cookie_of, eventually, get, names, page, request, sign_in, unique


class Rights(Case):
    def test_strangers_are_challenged_and_learn_no_names(self):
        self.assertRegex(request("GET", "/api/overview", user=None).headers["WWW-Authenticate"], "^Basic")
        for user in [None, (unique(), "wrong"), (self.user("management")[0], "wrong")]:
            self.assertEqual(api(401, "GET", "overview", user=user), {"error": "not_authorized", "reason": "Not_Authorized"})

    def test_each_tag_allows_only_its_part(self):
        policy = {"pattern": "^j", "definition": {"max-length": 9}}
        for tag, wanted in [
            ("", [401, 401, 401, 401, 401]),
            ("management", [200, 401, 401, 401, 401]),
            ("policymaker", [200, 401, 401, 401, 201]),
            ("monitoring", [200, 200, 401, 401, 401]),
            ("administrator", [200, 200, 200, 200, 201]),
        ]:
            user = self.user(tag)
            got = [request("GET", f"/api/{path}", user=user) for path in ["overview", "nodes", "users", "definitions"]]
            got.append(request("PUT", f"/api/policies/{self.vhost}/{user[0]}", policy, user=user))
            self.assertEqual([answer.status for answer in got], wanted, tag)

    def test_a_user_sees_only_its_virtual_hosts_and_connections(self):
        user = self.user("management")
        self.queue()
        self.channel()
        [foreign] = names(get(f"vhosts/{self.vhost}/connections"))
        self.channel(user)
        self.assertEqual(names(get("vhosts", user=user)), [self.vhost])
        for kind in ["queues", "exchanges", "bindings"]:
            self.assertEqual({row["vhost"] for row in get(kind, user=user)}, {self.vhost})
        self.assertHas(get("queues?page=1", user=user), total_count=1)
        for kind in ["connections", "channels"]:
            self.assertEqual([row["user"] for row in get(kind, user=user)], [user[0]])
        for method in ["GET", "DELETE"]:
            api(401, method, "queues/%2F/payments", user=user)
            self.assertIn(request(method, f"/api/connections/{quote(foreign)}", user=user).status, [401, 404])
        api(401, "PUT", f"users/{user[0]}", {"tags": "administrator"}, user=user)
        cookie = cookie_of(user)
        for path in ["/", "/queues", "/find?q=pay", "/topics"]:
            answer = page(path, cookie)
            self.assertEqual(answer.status, 200, path)
            self.assertNotRegex(answer.text, "payments|order-created")
        for path in ["/users", "/audit", "/messages?name=payments"]:
            self.assertEqual(page(path, cookie).status, 403, path)

    def test_messages_need_permissions_whatever_the_tag(self):
        queue, user = self.queue(bodies=[b"confidential"]), self.user("administrator", may="^$")
        self.messages(queue, status=401, user=user)
        self.publish("jobs", b"", status=401, user=user)
        api(401, "DELETE", f"{queue}/contents", user=user)
        for path in ["/messages", "/messages/export"]:
            self.assertEqual(page(f"{path}?vhost={self.vhost}&name=jobs", cookie_of(user)).status, 403)


class SignIns(Case):
    def test_guessing_is_slowed_down_and_audited(self):
        name, _ = self.user("management")
        answers = [request("GET", "/api/whoami", user=(name, f"hunter{n}")) for n in range(8)]
        self.assertEqual([answer.status for answer in answers[:5]], [401] * 5)
        self.assertTrue(any(answer.status == 429 and answer.headers["Retry-After"] for answer in answers))
        audit = page("/audit", cookie_of(GUEST)).text
        self.assertIn("password is wrong", audit)
        self.assertNotRegex(audit, "hunter|open sesame")

    def test_a_cookie_holds_at_every_broker_and_only_for_pages(self):
        for attribute in ["HttpOnly", "SameSite=Lax"]:
            self.assertIn(attribute, sign_in(GUEST).headers["Set-Cookie"])
        cookie = cookie_of(GUEST)
        self.assertEqual([page("/", cookie, at=url).status for url in URLS], [200] * 3)
        self.assertEqual(page("/api/whoami", cookie).status, 401)
        self.assertEqual(page("/", {"Cookie": cookie["Cookie"][:-8] + "A" * 8}).status, 303)

    def test_a_cookie_ends_with_the_password_the_tags_or_the_user(self):
        changes = [("PUT", {"password": "new", "tags": "monitoring"}), ("PUT", {"tags": "management"}), ("DELETE", None)]
        for method, body in changes:
            user = self.user("monitoring")
            cookie = cookie_of(user)
            self.assertEqual(page("/", cookie).status, 200)
            api(204, method, f"users/{user[0]}", body)
            eventually(lambda: [page("/", cookie, at=url).status for url in URLS], [303] * 3, seconds=3)

    def test_a_sign_in_leads_to_no_other_site(self):
        for target in ["https://evil.example", "//evil.example", "/\\evil.example", "/\t/evil.example"]:
            self.assertEqual(sign_in(GUEST, target).headers["Location"], "/")

    def test_another_site_changes_nothing(self):
        queue, cookie = self.queue(bodies=[b"1"]), cookie_of(GUEST)
        purge = f"/queue/purge?vhost={self.vhost}&name=jobs"
        origins = [{"Origin": origin} for origin in ["http://evil.example", "null", "http://127.0.0.1:1"]]
        for foreign in [*origins, {"Sec-Fetch-Site": "cross-site"}, {"Sec-Fetch-Site": "same-site"}]:
            api(403, "DELETE", queue, headers=foreign)
            self.assertEqual(request("POST", purge, user=None, headers=cookie | foreign).status, 403)
        self.assertIn("default-src 'none'", page(purge, cookie).headers["Content-Security-Policy"])
        self.assertHas(get(queue), messages=1)


class BadInput(Case):
    def test_huge_bodies_are_refused_before_they_are_sent(self):
        for method, path, size in [("PUT", f"queues/{self.vhost}/jobs", 5 << 20), ("POST", "definitions", 21_000_000)]:
            api(413, method, path, headers={"Content-Length": size})
            api(401, method, path, headers={"Content-Length": size}, user=None)

    def test_malformed_json_is_refused_with_a_reason(self):
        for body in [b"{", b"7", b"\xff", b'{"queues":7,"arguments":7}', b'{"queues":' + b"[" * 50_000]:
            for method, path in [("PUT", f"queues/{self.vhost}/jobs"), ("POST", "definitions")]:
                self.assertNotRegex(api(400, method, path, body)["reason"], r"^$|\.rs\b")
        for name in ["%FF", "q" * 256]:
            api(400, "PUT", f"queues/{self.vhost}/{name}", {"durable": True})

    def test_regular_expressions_are_bounded(self):
        self.queue("a" * 200 + "b")
        path = f"queues/{self.vhost}?page=1&use_regex=true&name="
        self.assertEqual(get(path + quote("^(a+)+$"))["items"], [])
        for pattern in ["(", "((a{1000}){1000}){1000}"]:
            api(400, "GET", path + quote(pattern))
            api(400, "PUT", f"policies/{self.vhost}/bad", {"pattern": pattern, "definition": {"max-length": 1}})

    def test_bombs_are_shown_cut_and_download_as_plain_bytes(self):
        # These are gzip, deep JSON, deep MessagePack, and a MessagePack array of four billion elements.
        bombs = [gzip.compress(b"a" * (64 << 20)), b"[" * 100_000, b"\x91" * 100_000, b"\xdd\xff\xff\xff\xff"]
        self.queue(bodies=bombs)
        cookie = cookie_of(GUEST)
        queries = re.findall(r'href="/message(\?[^"]+)"', page(f"/messages?vhost={self.vhost}&name=jobs", cookie).text)
        self.assertEqual(len(queries), len(bombs))
        for query in map(html.unescape, queries):
            shown = page(f"/message{query}", cookie)
            self.assertEqual(shown.status, 200)
            self.assertLess(len(shown.text), 2 << 20)
            wanted = {"Content-Type": "application/octet-stream", "X-Content-Type-Options": "nosniff"}
            self.assertHas(page(f"/message/body{query}", cookie).headers, **wanted)

    def test_slow_clients_keep_nobody_out(self):
        address = urlsplit(URLS[0])
        for _ in range(100):
            slow = self.enterContext(socket.create_connection((address.hostname, address.port)))
            slow.sendall(b"POST /login HTTP/1.1\r\nHost: localhost\r\nContent-Length: 99\r\n\r\nuser=")
        api(200, "GET", "overview")
