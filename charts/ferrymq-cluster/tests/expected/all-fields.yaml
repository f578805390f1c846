---
# Source: ferrymq-cluster/templates/messagequeue.yaml
apiVersion: ferrymq.io/v1alpha1
kind: MessageQueue
metadata:
  name: "ledger"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ferrymq-cluster
    helm.sh/chart: ferrymq-cluster-0.1.0
spec:
  replicas: 5
  mirrors: 5
  storage:
    size: "100Gi"
    autoGrow:
      limit: "400Gi"
    storageClassName: "fast"
    reclaimPolicy: Delete
  image: "registry.example/ferrymq:0.1.0"
  imagePullPolicy: IfNotPresent
  imagePullSecrets:
    - name: registry
  resources:
    limits:
      memory: 4Gi
    requests:
      cpu: "2"
      memory: 4Gi
  listeners:
    - name: amqp
      port: 5672
      protocol: amqp
    - name: second
      port: 5673
      protocol: amqp
    - expose:
        annotations:
          external-dns.alpha.kubernetes.io/hostname: mq.ledger.example
        brokerHost: mq-{ordinal}.ledger.example
        eachBroker: true
        externalTrafficPolicy: Local
        host: mq.ledger.example
        loadBalancerClass: example.com/balancer
        loadBalancerSourceRanges:
        - 203.0.113.0/24
        nodePort: 30671
        port: 443
        type: LoadBalancer
      from:
      - ipBlock:
          cidr: 203.0.113.0/24
      name: secure
      port: 5671
      protocol: amqp
      tls: true
  networkPolicy:
    metricsFrom:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring
    mode: Managed
  tls:
    certificateDuration: 30d
    issuerRef:
      group: cert-manager.io
      kind: ClusterIssuer
      name: corporate
    mode: CertManager
    names:
    - mq.ledger.example
  topologySpread:
    key: "kubernetes.io/hostname"
  podTemplate:
    affinity:
      podAntiAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
        - labelSelector:
            matchLabels:
              ferrymq.io/cluster: ledger
          topologyKey: kubernetes.io/hostname
    annotations:
      example.com/note: "yes"
    labels:
      team: payments
    nodeSelector:
      workload: messaging
    priorityClassName: messaging
    tolerations:
    - effect: NoSchedule
      key: workload
      value: messaging
    - effect: NoExecute
      key: example.com/slow
      operator: Exists
      tolerationSeconds: 36000000
  upgrade:
    approval: Manual
    maintenanceWindows:
    - cron: 0 3 * * 0
      duration: 2h
      timeZone: Europe/Berlin
  config:
    memoryHighWater: "2Gi"
  virtualHosts:
    - defaultQueueType: quorum
      limits:
        maxConnections: 500
        maxQueues: 2000
      name: accounts
      operatorPolicies:
      - maxLength: 10000000
        name: cap
        pattern: .*
      policies:
      - alternateExchange: unrouted
        applyTo: exchanges
        name: unrouted
        pattern: ^(?!amq\.)
        priority: 1
  paused: true

---
# Source: ferrymq-cluster/templates/topics.yaml
apiVersion: ferrymq.io/v1alpha1
kind: Topic
metadata:
  name: "booking"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ferrymq-cluster
    helm.sh/chart: ferrymq-cluster-0.1.0
spec:
  cluster: "ledger"
  adoption: Refuse
  bindings:
  - routingKey: booked.#
    source: intake
  deletionPolicy: DeleteIfEmpty
  mirrors: 3
  name: ledger.booking
  partitions: 4
  queues:
  - name: payments
    routingKeys:
    - paid.*
  - consumerTimeout: 5m
    deadLetter:
      exchange: ""
      routingKey: payments
      strategy: at-least-once
    delay: 500ms
    deliveryLimit: 5
    expires: 30d
    maxLength: 1000000
    maxLengthBytes: 1Gi
    maxPriority: 9
    messageTtl: 1h
    name: refunds
    order: lifo
    overflow: reject-publish
    singleActiveConsumer: true
  retention:
    age: 7d
    bytes: 10Gi
  type: topic
  virtualHost: accounts

---
# Source: ferrymq-cluster/templates/users.yaml
apiVersion: ferrymq.io/v1alpha1
kind: User
metadata:
  name: "billing"
  namespace: "shop"
  labels:
    app.kubernetes.io/instance: orders
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: ferrymq-cluster
    helm.sh/chart: ferrymq-cluster-0.1.0
spec:
  cluster: "ledger"
  deletionPolicy: Retain
  limits:
    maxChannels: 200
    maxConnections: 20
  name: ledger.billing
  passwordSecret:
    name: billing-password
    passwordKey: secret
  permissions:
  - configure: ""
    read: ^(payments|refunds)$
    virtualHost: accounts
    write: ^ledger\.booking$
  - read: .*
  tags:
  - monitoring
  topicPermissions:
  - exchange: ledger.booking
    read: .*
    virtualHost: accounts
    write: ^{username}
