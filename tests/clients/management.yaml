# The cluster that management.rs tests.
apiVersion: ferrymq.io/v1alpha1
kind: MessageQueue
metadata: {name: shop}
spec:
  replicas: 3
  storage: {size: 1Gi}
  listeners:
    - {name: amqp, protocol: amqp, port: 5672}
    - {name: management, protocol: management, port: 15672}
---
apiVersion: ferrymq.io/v1alpha1
kind: Topic
metadata: {name: order-created}
spec:
  cluster: shop
  queues: [{name: payments, routingKeys: ["paid.*"]}]
---
apiVersion: ferrymq.io/v1alpha1
kind: Topic
metadata: {name: visits}
spec: {cluster: shop, partitions: 3, retention: {age: 1d, bytes: 1Gi}}
