# An exchange of two queues, which keeps all that is published to it for a week besides. Only cluster must be given.
apiVersion: ferrymq.io/v1alpha1
kind: Topic
metadata:
  name: order-created
spec:
  cluster: orders
  name: order.created
  type: topic
  partitions: 6
  retention: {age: 7d, bytes: 10Gi}
  queues:
    - name: payments
      routingKeys: ["paid.*"]
      deliveryLimit: 5
      deadLetter: {exchange: "", routingKey: audit}
    - name: audit
      messageTtl: 30d
  bindings:
    - {source: amq.topic, routingKey: "orders.#"}
  deletionPolicy: DeleteIfEmpty
