# Every field of a MessageQueue, of a Topic and of a User.
cluster:
  name: ledger
  replicas: 5
  mirrors: 5
  storage:
    size: 100Gi
    autoGrow: {limit: 400Gi}
    storageClassName: fast
    reclaimPolicy: Delete
  image: registry.example/ferrymq:0.1.0
  imagePullPolicy: IfNotPresent
  imagePullSecrets:
    - name: registry
  resources:
    requests: {cpu: "2", memory: 4Gi}
    limits: {memory: 4Gi}
  listeners:
    - {name: amqp, protocol: amqp, port: 5672}
    - {name: second, protocol: amqp, port: 5673}
    - name: secure
      protocol: amqp
      port: 5671
      tls: true
      expose:
        type: LoadBalancer
        port: 443
        nodePort: 30671
        eachBroker: true
        host: mq.ledger.example
        brokerHost: mq-{ordinal}.ledger.example
        annotations: {external-dns.alpha.kubernetes.io/hostname: mq.ledger.example}
        loadBalancerClass: example.com/balancer
        loadBalancerSourceRanges: [203.0.113.0/24]
        externalTrafficPolicy: Local
      from:
        - {ipBlock: {cidr: 203.0.113.0/24}}
  networkPolicy:
    mode: Managed
    metricsFrom:
      - namespaceSelector:
          matchLabels: {kubernetes.io/metadata.name: monitoring}
  tls:
    mode: CertManager
    issuerRef: {name: corporate, kind: ClusterIssuer, group: cert-manager.io}
    names: [mq.ledger.example]
    certificateDuration: 30d
  topologySpread:
    key: kubernetes.io/hostname
  podTemplate:
    labels: {team: payments}
    annotations: {example.com/note: "yes"}
    nodeSelector: {workload: messaging}
    tolerations:
      - {key: workload, value: messaging, effect: NoSchedule}
      - {key: example.com/slow, operator: Exists, effect: NoExecute, tolerationSeconds: 36000000}
    affinity:
      podAntiAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {ferrymq.io/cluster: ledger}
    priorityClassName: messaging
  upgrade:
    maintenanceWindows:
      - {cron: "0 3 * * 0", duration: 2h, timeZone: Europe/Berlin}
    approval: Manual
  config:
    memoryHighWater: 2Gi
  virtualHosts:
    - name: accounts
      defaultQueueType: quorum
      limits: {maxConnections: 500, maxQueues: 2000}
      policies:
        - {name: unrouted, pattern: "^(?!amq\\.)", applyTo: exchanges, priority: 1, alternateExchange: unrouted}
      operatorPolicies:
        - {name: cap, pattern: .*, maxLength: 10000000}
  paused: true
topics:
  booking:
    name: ledger.booking
    virtualHost: accounts
    mirrors: 3
    type: topic
    partitions: 4
    retention: {age: 7d, bytes: 10Gi}
    bindings:
      - {source: intake, routingKey: "booked.#"}
    queues:
      - name: payments
        routingKeys: ["paid.*"]
      - name: refunds
        messageTtl: 1h
        expires: 30d
        maxLength: 1000000
        maxLengthBytes: 1Gi
        overflow: reject-publish
        maxPriority: 9
        deadLetter: {exchange: "", routingKey: payments, strategy: at-least-once}
        deliveryLimit: 5
        singleActiveConsumer: true
        consumerTimeout: 5m
        order: lifo
        delay: 500ms
    deletionPolicy: DeleteIfEmpty
    adoption: Refuse
users:
  billing:
    name: ledger.billing
    passwordSecret: {name: billing-password, passwordKey: secret}
    permissions:
      - {virtualHost: accounts, configure: "", write: "^ledger\\.booking$", read: "^(payments|refunds)$"}
      - {read: .*}
    tags: [monitoring]
    topicPermissions:
      - {virtualHost: accounts, exchange: ledger.booking, write: "^{username}", read: .*}
    limits: {maxConnections: 20, maxChannels: 200}
    deletionPolicy: Retain
