"""Without a quorum, KEDA gets the true length or an error. It would take a missing length for 0 and stop the program."""

import json
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor

from support import GUEST, URLS, Case, cookie_of, eventually, page, request


def health(url):
    try:
        return request("GET", "/api/health/checks/virtual-hosts", at=url).status
    except ConnectionError:
        return None


class Outage(Case):
    # Nothing can be deleted afterwards, so the test has no virtual host of its own.
    vhost = "%2F"

    def setUp(self):
        eventually(lambda: [health(url) for url in URLS], [200] * 3, seconds=60)

    def check_lengths(self):
        paths = ["/outage", "/outage?columns=messages", "?page=1&use_regex=true&pagination=false&name=%5Eoutage"]
        with ThreadPoolExecutor() as pool:
            for answer in pool.map(lambda path: request("GET", f"/api/queues/%2F{path}"), paths):
                self.assertIn(answer.status, [200, 503], answer.text)
                if answer.status == 200:
                    body = json.loads(answer.text)
                    self.assertEqual([row.get("messages") for row in body.get("items", [body])], [3])

    def test_unknown_is_never_zero(self):
        self.queue("outage", [b"1", b"2", b"3"])
        print("<midway>", flush=True)
        sys.stdin.readline()
        self.check_lengths()
        eventually(lambda: health(URLS[0]), 503, seconds=30)
        self.check_lengths()
        # Whoever is on call signs in only now.
        cookie = cookie_of(GUEST)
        eventually(lambda: "has no leader" in page("/queue?name=outage", cookie).text, True)


unittest.main()
