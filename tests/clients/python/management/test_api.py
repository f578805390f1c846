"""What RabbitMQ's tools rely on."""

import base64
import hashlib
import os
from urllib.parse import quote

import pika
from support import URLS, Case, api, eventually, get, names, request


class Objects(Case):
    def test_status_codes_say_what_happened(self):
        for kind, body in [("queues", {"durable": True}), ("exchanges", {"durable": True, "type": "topic"})]:
            path = f"{kind}/{self.vhost}/a%2Fb"
            api(201, "PUT", path, body)
            api(204, "PUT", path, body, at=URLS[2])
            self.assertHas(get(path), name="a/b", vhost=self.vhost, durable=True, arguments={})
            self.assertIn("inequivalent arg 'auto_delete'", api(400, "PUT", path, {**body, "auto_delete": True})["reason"])
            api(204, "DELETE", path)
            for method in ["GET", "DELETE"]:
                self.assertEqual(api(404, method, path), {"error": "Object Not Found", "reason": "Not Found"})
        api(404, "GET", "queues/nowhere")
        api(405, "DELETE", "overview")

    def test_a_queue_of_a_topic_names_its_owner(self):
        self.assertIn("order-created", api(400, "DELETE", "queues/%2F/payments")["reason"])

    def test_if_empty_protects_messages(self):
        queue = self.queue(bodies=[b"1"])
        api(400, "DELETE", f"{queue}?if-empty=true")
        api(204, "DELETE", f"{queue}/contents")
        api(204, "DELETE", f"{queue}?if-empty=true")

    def test_lists_are_paged_filtered_and_sorted(self):
        for name, depth in zip("abcde", [1, 0, 3, 0, 2]):
            self.queue(name, [b"x"] * depth)
        path = f"queues/{self.vhost}/?"
        self.assertHas(get(path + "page=3&page_size=2"), page=3, page_count=3, item_count=1, total_count=5)
        for query, wanted in [
            ("page=2&page_size=2", "cd"),
            ("page=1&name=C", "c"),
            ("page=1&name=z", ""),
            ("page=1&name=a%7Ce&use_regex=true", "ae"),
            ("page=1&sort=name&sort_reverse=true", "edcba"),
        ]:
            self.assertEqual(names(get(path + query)["items"]), list(wanted), query)
        eventually(lambda: names(get(path + "page=1&page_size=3&sort=messages&sort_reverse=true")["items"]), list("cea"))
        self.assertEqual(get(path + "name=c&columns=name"), [{"name": name} for name in "abcde"])
        self.assertHas(api(400, "GET", path + "page=2"), error="page_out_of_range")
        for query in ["page=0", "page=x", "page=1&page_size=501", f"page={2**64}"]:
            api(400, "GET", path + query)

    def test_keda_reads_lengths_and_rates_at_every_broker(self):
        queue = self.queue(bodies=[b"1", b"2", b"3"])
        self.channel().basic_get("jobs")
        for url in URLS:
            found = get(f"queues/{self.vhost}?page=1&use_regex=true&pagination=false&name=%5Ejo&page_size=100", at=url)
            for row in [get(queue, at=url), found["items"][0]]:
                self.assertHas(row, messages=3, messages_ready=2, messages_unacknowledged=1, consumers=0)
        eventually(lambda: self.publish("jobs", b"") and get(queue)["message_stats"]["publish_details"]["rate"] > 0, True)

    def test_health_checks_pass_and_fail(self):
        for path in ["health/checks/alarms", "health/checks/virtual-hosts", f"aliveness-test/{self.vhost}"]:
            self.assertHas(get(path), status="ok")
        self.assertHas(api(503, "GET", "health/checks/port-listener/1"), status="failed")
        self.assertRegex(get("overview")["rabbitmq_version"], r"^\d+\.\d+\.\d+$")

    def test_metrics_have_the_names_of_rabbitmq(self):
        def scrape(path):
            return request("GET", path, user=None, at=os.environ["METRICS_URL"]).text

        totals = scrape("/metrics")
        self.assertEqual(totals.count("\nrabbitmq_identity_info{"), 1)
        for name in ["connections ", "queue_messages_ready ", "global_messages_received_total{"]:
            self.assertIn(f"\nrabbitmq_{name}", totals)
        self.assertIn('rabbitmq_message_size_bytes_bucket{le="1e+06"}', totals)
        self.assertIn('rabbitmq_endpoint="per-object"', scrape("/metrics/per-object"))
        self.assertNotIn("guest", totals)


class Clients(Case):
    def test_a_client_of_another_broker_is_shown_and_closed(self):
        self.queue(bodies=[b"1", b"2", b"3"])
        channel = self.channel()
        channel.confirm_delivery()
        channel.basic_qos(prefetch_count=2)
        channel.basic_consume("jobs", lambda *_: None, consumer_tag="worker")
        [connection] = get(f"vhosts/{self.vhost}/connections")
        self.assertHas(connection, user="guest", node="shop-2", channels=1, user_provided_name="billing")
        path = f"connections/{quote(connection['name'])}"
        eventually(lambda: get(f"{path}/channels")[0]["messages_unacknowledged"], 2)
        self.assertHas(get(f"{path}/channels")[0], number=1, confirm=True, prefetch_count=2, consumer_count=1)
        [consumer] = get(f"consumers/{self.vhost}")
        self.assertHas(consumer, consumer_tag="worker", ack_required=True, queue={"name": "jobs", "vhost": self.vhost})

        api(204, "DELETE", path, headers={"X-Reason": "it hangs"})
        with self.assertRaisesRegex(pika.exceptions.ConnectionClosedByBroker, "320.*it hangs"):
            channel.connection.sleep(10)
        eventually(lambda: request("GET", f"/api/{path}").status, 404)
        eventually(lambda: get(f"queues/{self.vhost}/jobs")["messages_ready"], 3)


class Messages(Case):
    def test_bodies_and_properties_arrive_as_they_were_published(self):
        queue, properties = self.queue(), {"delivery_mode": 2, "message_id": "7", "headers": {"a": [1, {"b": True}]}}
        self.publish("jobs", "grüß".encode(), properties)
        self.publish("jobs", b"\xff\x00")
        self.assertEqual(self.publish("nobody", b""), {"routed": False})
        text, binary = self.messages(queue)
        self.assertHas(text, payload="grüß", payload_bytes=6, properties=properties, exchange="", routing_key="jobs")
        self.assertHas(binary, payload="/wA=", payload_encoding="base64", properties={}, message_count=0)
        self.assertHas(vars(self.channel().basic_get("jobs")[1]), **properties)

    def test_browsing_changes_nothing(self):
        bodies = [b"1", b"2", b"3"]
        queue = self.queue(bodies=bodies, arguments={"x-queue-type": "quorum", "x-delivery-limit": 1})
        for url in URLS:
            for mode in ["ack_requeue_true", "reject_requeue_true"]:
                self.assertEqual([it["payload"] for it in self.messages(queue, mode, 2, at=url)], ["1", "2"])
        channel = self.channel()
        for wanted in bodies:
            delivery, _, body = channel.basic_get("jobs")
            self.assertEqual((body, delivery.redelivered), (wanted, False))

    def test_getting_removes_and_rejecting_dead_letters(self):
        dead = self.queue("dead")
        queue = self.queue("jobs", [b"1", b"2"], {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
        self.assertHas(self.messages(queue, "ack_requeue_false", 1)[0], payload="1", message_count=1)
        self.assertHas(self.messages(queue, "reject_requeue_false")[0], payload="2")
        eventually(lambda: [it["payload"] for it in self.messages(dead)], ["2"])
        eventually(lambda: self.messages(queue), [])


class Definitions(Case):
    def test_an_export_restores_what_was_deleted(self):
        user = self.user("management")
        self.queue(arguments={"x-queue-type": "quorum", "x-message-ttl": 5000})
        api(201, "PUT", f"exchanges/{self.vhost}/work", {"type": "headers", "durable": True})
        api(201, "POST", f"bindings/{self.vhost}/e/work/q/jobs", {"arguments": {"size": 1}})
        api(201, "PUT", f"policies/{self.vhost}/short", {"pattern": "^j", "definition": {"max-length": 9}})
        api(204, "PUT", f"vhost-limits/{self.vhost}/max-queues", {"value": 7})
        before = get("definitions")
        for kind in ["queues", "exchanges", "bindings", "policies", "parameters"]:
            self.assertEqual([it["vhost"] for it in before[kind]].count(self.vhost), 1, kind)
        api(204, "DELETE", f"vhosts/{self.vhost}")
        api(204, "DELETE", f"users/{user[0]}")
        for _ in range(2):
            api(204, "POST", "definitions", before)
            self.assertEqual(get("definitions"), before)
        self.channel(user).queue_declare("jobs", passive=True)

    def test_an_unsupported_entry_refuses_the_file_unless_it_is_skipped(self):
        file = {
            "queues": [{"vhost": self.vhost, "name": "jobs", "durable": True}],
            "parameters": [{"vhost": self.vhost, "component": "shovel", "name": "out", "value": {}}],
        }
        self.assertIn("shovel", api(400, "POST", "definitions", file)["reason"])
        self.assertEqual(get(f"queues/{self.vhost}"), [])
        self.assertHas(api(200, "POST", "definitions?skip=unsupported", file), skipped_count=1)
        self.assertEqual(names(get(f"queues/{self.vhost}")), ["jobs"])

    def test_password_hashes_of_rabbitmq_go_on_working(self):
        def file(name, algorithm):
            digest = base64.b64encode(b"salt" + hashlib.new(algorithm, b"salt" + b"old").digest()).decode()
            user = {"name": name, "tags": "management", "password_hash": digest}
            return {"users": [{**user, "hashing_algorithm": f"rabbit_password_hashing_{algorithm}"}]}

        for algorithm in ["sha256", "sha512"]:
            name, replaced = self.user("")
            api(204, "POST", "definitions", file(name, algorithm))
            api(401, "GET", "whoami", user=(name, replaced))
            self.assertHas(get("whoami", user=(name, "old")), name=name, tags=["management"])
            self.channel((name, "old"))
        api(400, "POST", "definitions", file(name, "md5"))
