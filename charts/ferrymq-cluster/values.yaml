# The brokers: the MessageQueue. What is not set, or empty, is left to the operator. `kubectl explain mq.spec` says more.
cluster:
  # The name of the MessageQueue, and so of its Service. Default: the release's. A second name is a second, empty cluster.
  name: ""

  # How many brokers there are; each has a volume of its own. Three survive the loss of one. Where it is lowered, those that
  # go are emptied first. With 0 none runs, and the volumes keep what they hold.
  replicas: 3

  # On how many brokers a queue is kept whose Topic says nothing of it; cannot be changed later. Default: 3, or replicas
  # where these are fewer.
  mirrors: null

  # The volume of each broker. Its size can be changed later: raised, where its class lets volumes grow, or
  # lowered; its class cannot be changed.
  storage:
    size: 20Gi
    # Volumes grow by themselves when they are nearly full, where a limit is set, such as 100Gi.
    autoGrow:
      limit: ""
    # Default: the default class of the Kubernetes cluster. "-" is no class: volumes that were made by hand.
    storageClassName: ""
    # What becomes of the volumes, with all messages, when the release is uninstalled: Retain or Delete. What is retained
    # is found again by a cluster of the same name.
    reclaimPolicy: Retain

  # The image of the brokers. Default: the operator's own.
  image: ""
  # Always, IfNotPresent or Never. Default: the operator's, else Kubernetes' own.
  imagePullPolicy: ""
  # Secrets of the registry that the image comes from, in this namespace: [{name: registry}].
  imagePullSecrets: []

  # CPU and memory of each broker. A limit of memory bounds what a broker takes before its publishers wait. For example
  # {requests: {cpu: "1", memory: 1Gi}, limits: {memory: 1Gi}}.
  resources: {}

  # The ports for clients: [{name: amqp, protocol: amqp, port: 5672}], which is the default; with tls set, over TLS at port
  # 5671 as well ({name: amqps, protocol: amqp, port: 5671, tls: true}). A listener is reached from outside where it has
  # expose: {type: LoadBalancer}, or NodePort; and its from says who may connect. See docs/exposure.md.
  # Beside one for AMQP, {name: management, protocol: management, port: 15672} serves the console and the management API,
  # and {name: prometheus, protocol: prometheus, port: 15692} the metrics under RabbitMQ's names.
  listeners: []

  # Who may reach the brokers: {mode: Disabled} makes no NetworkPolicy, metricsFrom: [{namespaceSelector: …}] says who may
  # read the metrics. Default: clients at the listeners, readers of metrics, brokers among themselves, and the operator.
  networkPolicy: {}

  # TLS of the listeners that have tls: true. {mode: Generated} makes a certificate; see docs/tls.md for the others, for
  # names and for durations. Default: no listener speaks TLS.
  tls: {}

  # Over what the brokers are spread.
  topologySpread:
    # A label of nodes. Default: topology.kubernetes.io/zone.
    key: ""

  # What the pods of the brokers have besides.
  podTemplate:
    # More labels and annotations; app.kubernetes.io/ and ferrymq.io/ are the operator's own.
    labels: {}
    annotations: {}
    # Labels that a node must have.
    nodeSelector: {}
    # Taints of nodes that the brokers put up with.
    tolerations: []
    # Where the brokers may run. Default: preferably no two on one machine.
    affinity: {}
    # How important they are.
    priorityClassName: ""

  # When brokers that serve may be restarted, and who has to agree.
  upgrade:
    # The only times at which restarts begin: [{cron: "0 3 * * 0", duration: 2h, timeZone: Europe/Berlin}]. Default: any.
    maintenanceWindows: []
    # Automatic (default) or Manual: nothing begins until the plan in the status is approved.
    approval: ""

  # Where the cluster is archived, and when backups of it are made (docs/backups.md):
  # {destination: {s3: {bucket: shop-backups, credentialsSecret: backup-credentials}}, schedule: "0 2 * * *"}. Default: nowhere.
  backup: {}

  # What the cluster begins with, where that is what another one had; only when it is made.
  restoreFrom: {}

  # Settings of the brokers.
  config:
    # The most memory that a broker may take before its publishers wait, such as 512Mi. Default: a share of what its
    # container has.
    memoryHighWater: ""

  # Virtual hosts with their limits and policies; / exists without being named. See docs/policies.md. For example:
  #
  #   virtualHosts:
  #     - name: shop
  #       limits: {maxConnections: 500}
  #       policies:
  #         - {name: retries, pattern: "^work-", messageTtl: 1h, deadLetter: {exchange: failed}}
  virtualHosts: []

  # While it is true the operator changes nothing of this cluster.
  paused: false

# The Topics, by the names of their resources; their `cluster` is filled in. {} is an exchange without queues. A topic
# that is null is left out, so that a second file of values can take one of the first away. `kubectl explain mqt.spec`
# says more. For example:
#
#   topics:
#     order-created:
#       queues:
#         - name: payments
#           routingKeys: ["paid.*"]     # default: everything
#           messageTtl: 1h              # docs/policies.md has all attributes
#     audit:
#       name: shop.audit                # of the exchange; default: the resource's
#       virtualHost: /                  # default: /
#       type: fanout                    # topic (default), direct or fanout
#       mirrors: 3                      # default: the cluster's
#       partitions: 4                   # logs that can be read as streams; default: 0
#       retention: {age: 7d, bytes: 10Gi}
#       bindings:                       # lead to the queues, not to the partitions
#         - {source: order-created, routingKey: "#"}
#       queues:
#         - name: audit-log
#       deletionPolicy: Retain          # or Delete, or DeleteIfEmpty
#       adoption: AdoptIfCompatible     # or Refuse
topics: {}

# The Users, by the names of their resources; their `cluster` is filled in. {} is a user that can log in and may do nothing.
# A password is made where no Secret is named, and all that a client needs is in the Secret <cluster>-user-<name>. A user
# that is null is left out, but stays in an upgrade with --reuse-values: use --reset-then-reuse-values.
# `kubectl explain mqu.spec` says more. For example:
#
#   users:
#     billing:
#       name: shop.billing              # that it logs in with; default: the resource's
#       # a Secret with the label ferrymq.io/user-password: "true"
#       passwordSecret: {name: billing-password, passwordKey: password}
#       permissions:                    # regular expressions; what is left out is not allowed
#         - virtualHost: /              # default: /
#           configure: ""               # may make and delete
#           write: "^order-created$"    # may publish to
#           read: "^payments$"          # may consume from
#       topicPermissions:               # routing keys, by topic exchange
#         - {exchange: order-created, write: "^paid"}
#       limits: {maxConnections: 20, maxChannels: 200}
#       tags: [monitoring]              # for the console and the management API
#       deletionPolicy: Delete          # or Retain
users: {}

# More labels and annotations of the MessageQueue and of all Topics and Users. The annotation `helm.sh/resource-policy: keep` lets
# them stay when the release is uninstalled, and also when they are taken out of these values: such a User goes on logging in until
# it is deleted with kubectl.
commonLabels: {}
commonAnnotations: {}
