# A small shop: three brokers, and four services whose orders reserve stock in a transaction. See docs/shop.md.
apiVersion: ferrymq.io/v1alpha1
kind: MessageQueue
metadata:
  name: shop
spec:
  replicas: 3
  storage:
    size: 1Gi
    reclaimPolicy: Delete
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: shop-code
data:
  shop.py: |
    """A shop whose whole state is in queues. `serve NAME` runs a service; other arguments are a customer's request."""

    import collections
    import json
    import os
    import signal
    import sys
    import time

    import pika

    PRICES = {"apple": 40, "pear": 55}
    DAY = 24 * 60 * 60 * 1000


    def products(channel):
        return PRICES


    def restock(channel, product, count):
        """Each item in stock is one message."""
        for item in items(product, count):
            send(channel, f"shop.stock.{product}", item)
        return {"restocked": {product: int(count)}}


    def stock(channel):
        return {name: channel.queue_declare(f"shop.stock.{name}", passive=True).method.message_count for name in PRICES}


    def add(channel, customer, product, count):
        queue = cart(channel, customer)
        for item in items(product, count):
            send(channel, queue, item)
        return {"added": {product: int(count)}}


    def checkout(channel, customer):
        """Turns a cart into an order, which the order service answers."""
        taken = take(channel, cart(channel, customer), 1000)
        if not taken:
            raise ValueError("the cart is empty")
        for tag in taken:
            channel.basic_ack(tag)
        return ["reserve", customer, collections.Counter(taken.values())]


    def reserve(channel, customer, wanted):
        """Takes all items of an order out of stock, or none."""
        cents = sum(PRICES[name] * count for name, count in wanted.items())
        taken = {}
        for name, count in wanted.items():
            taken |= take(channel, f"shop.stock.{name}", count)
        missing = collections.Counter(wanted) - collections.Counter(taken.values())
        if missing:
            for tag in taken:
                channel.basic_nack(tag, requeue=True)
            return {"customer": customer, "missing": missing}
        for tag in taken:
            channel.basic_ack(tag)
        reservation = {"customer": customer, "reserved": wanted, "cents": cents}
        send(channel, "shop.reserved", reservation)
        return reservation


    # A request is a list: a name and its arguments. Its function returns the answer, or a request for another service.
    REQUESTS = {
        "products": ("shop.product", products),
        "restock": ("shop.stock", restock),
        "stock": ("shop.stock", stock),
        "add": ("shop.cart", add),
        "checkout": ("shop.cart", checkout),
        "reserve": ("shop.order", reserve),
    }


    def handle(channel, method, properties, body):
        """One transaction acknowledges the request, does its work and sends its answer."""
        try:
            name, *arguments = json.loads(body)
            outcome = REQUESTS[name][1](channel, *arguments)
            channel.basic_ack(method.delivery_tag)
        except (ValueError, TypeError, KeyError, AttributeError) as error:
            channel.tx_rollback()
            channel.basic_reject(method.delivery_tag, requeue=False)
            # A rollback does not requeue the items that were taken.
            channel.basic_nack(0, multiple=True, requeue=True)
            outcome = {"error": str(error)}
        if isinstance(outcome, list):
            send(channel, REQUESTS[outcome[0]][0], outcome, properties.reply_to)
        elif properties.reply_to:
            send(channel, properties.reply_to, outcome)
        channel.tx_commit()


    def serve(service):
        signal.signal(signal.SIGTERM, lambda *_: sys.exit())
        while True:
            try:
                with connect() as connection:
                    channel = declare(connection.channel())
                    channel.basic_qos(prefetch_count=1)
                    channel.tx_select()
                    channel.basic_consume(f"shop.{service}", handle)
                    channel.start_consuming()
            except (pika.exceptions.AMQPError, OSError) as error:
                # What was not committed has not happened, and its request comes again.
                print(f"{service}: connecting again after {error!r}", flush=True)
                time.sleep(1)


    def ask(*request):
        with connect() as connection:
            channel = declare(connection.channel())
            channel.confirm_delivery()
            answers = channel.queue_declare("", exclusive=True).method.queue
            send(channel, REQUESTS[request[0]][0], request, answers)
            _, _, body = next(channel.consume(answers, auto_ack=True, inactivity_timeout=60))
            return json.loads(body) if body else {"error": "no answer within a minute; the request still waits"}


    def connect():
        return pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URI"]))


    def declare(channel):
        for queue in ("shop.failed", "shop.reserved", *(f"shop.stock.{name}" for name in PRICES)):
            channel.queue_declare(queue, durable=True)
        rules = {"x-queue-type": "quorum", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "shop.failed"}
        for queue in {queue for queue, _ in REQUESTS.values()}:
            channel.queue_declare(queue, durable=True, arguments=rules | {"x-single-active-consumer": True})
        return channel


    def cart(channel, customer):
        """Returns the queue that is a customer's cart. The broker deletes it after a day without use."""
        if not 0 < len(customer) <= 50:
            raise ValueError("a name has 1 to 50 letters")
        return channel.queue_declare(f"shop.cart.{customer}", durable=True, arguments={"x-expires": DAY}).method.queue


    def items(product, count):
        if product not in PRICES:
            raise ValueError(f"there is no product {product}")
        if not 0 < int(count) <= 100:
            raise ValueError("a count is from 1 to 100")
        return [product] * int(count)


    def send(channel, queue, content, reply_to=None):
        channel.basic_publish("", queue, json.dumps(content), pika.BasicProperties(delivery_mode=2, reply_to=reply_to))


    def take(channel, queue, most):
        """Returns up to so many messages by their delivery tags, not yet acknowledged."""
        taken = {}
        while len(taken) < most:
            method, _, body = channel.basic_get(queue)
            if method is None:
                break
            taken[method.delivery_tag] = json.loads(body)
        return taken


    if __name__ == "__main__":
        match sys.argv[1:]:
            case ["serve", service]:
                serve(service)
            case [name, *arguments] if name in REQUESTS:
                print(json.dumps(ask(name, *arguments)))
            case _:
                sys.exit("usage: products | stock | restock PRODUCT N | add NAME PRODUCT N | checkout NAME")
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop-product
spec:
  selector:
    matchLabels: {app: shop-product}
  template:
    metadata:
      labels: {app: shop-product}
    spec:
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 65534, seccompProfile: {type: RuntimeDefault}}
      initContainers:
        - name: install
          image: python:3.13-slim
          command: [pip, install, --no-cache-dir, --target=/libraries, pika==1.4.4]
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: libraries, mountPath: /libraries}]
      containers:
        - name: service
          image: python:3.13-slim
          command: [python, /shop/shop.py, serve, product]
          env:
            - {name: PYTHONPATH, value: /libraries}
            - {name: AMQP_URI, valueFrom: {secretKeyRef: {name: shop-default-user, key: uri}}}
          resources: {requests: {cpu: 10m, memory: 32Mi}}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: libraries, mountPath: /libraries}, {name: code, mountPath: /shop}]
      volumes: [{name: libraries, emptyDir: {}}, {name: code, configMap: {name: shop-code}}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop-cart
spec:
  selector:
    matchLabels: {app: shop-cart}
  template:
    metadata:
      labels: {app: shop-cart}
    spec:
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 65534, seccompProfile: {type: RuntimeDefault}}
      initContainers:
        - name: install
          image: python:3.13-slim
          command: [pip, install, --no-cache-dir, --target=/libraries, pika==1.4.4]
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: libraries, mountPath: /libraries}]
      containers:
        - name: service
          image: python:3.13-slim
          command: [python, /shop/shop.py, serve, cart]
          env:
            - {name: PYTHONPATH, value: /libraries}
            - {name: AMQP_URI, valueFrom: {secretKeyRef: {name: shop-default-user, key: uri}}}
          resources: {requests: {cpu: 10m, memory: 32Mi}}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: libraries, mountPath: /libraries}, {name: code, mountPath: /shop}]
      volumes: [{name: libraries, emptyDir: {}}, {name: code, configMap: {name: shop-code}}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop-order
spec:
  selector:
    matchLabels: {app: shop-order}
  template:
    metadata:
      labels: {app: shop-order}
    spec:
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 65534, seccompProfile: {type: RuntimeDefault}}
      initContainers:
        - name: install
          image: python:3.13-slim
          command: [pip, install, --no-cache-dir, --target=/libraries, pika==1.4.4]
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: libraries, mountPath: /libraries}]
      containers:
        - name: service
          image: python:3.13-slim
          command: [python, /shop/shop.py, serve, order]
          env:
            - {name: PYTHONPATH, value: /libraries}
            - {name: AMQP_URI, valueFrom: {secretKeyRef: {name: shop-default-user, key: uri}}}
          resources: {requests: {cpu: 10m, memory: 32Mi}}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: libraries, mountPath: /libraries}, {name: code, mountPath: /shop}]
      volumes: [{name: libraries, emptyDir: {}}, {name: code, configMap: {name: shop-code}}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop-stock
spec:
  selector:
    matchLabels: {app: shop-stock}
  template:
    metadata:
      labels: {app: shop-stock}
    spec:
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 65534, seccompProfile: {type: RuntimeDefault}}
      initContainers:
        - name: install
          image: python:3.13-slim
          command: [pip, install, --no-cache-dir, --target=/libraries, pika==1.4.4]
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: libraries, mountPath: /libraries}]
      containers:
        - name: service
          image: python:3.13-slim
          command: [python, /shop/shop.py, serve, stock]
          env:
            - {name: PYTHONPATH, value: /libraries}
            - {name: AMQP_URI, valueFrom: {secretKeyRef: {name: shop-default-user, key: uri}}}
          resources: {requests: {cpu: 10m, memory: 32Mi}}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: libraries, mountPath: /libraries}, {name: code, mountPath: /shop}]
      volumes: [{name: libraries, emptyDir: {}}, {name: code, configMap: {name: shop-code}}]
