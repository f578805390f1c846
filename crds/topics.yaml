# Generated from src/kubernetes/api by `cargo xtask fix`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: "Prune=false,Delete=false"
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
  name: topics.ferrymq.io
spec:
  group: ferrymq.io
  names:
    categories:
      - messaging
    kind: Topic
    plural: topics
    shortNames:
      - mqt
    singular: topic
  scope: Namespaced
  versions:
    - additionalPrinterColumns:
        - jsonPath: ".spec.cluster"
          name: Cluster
          type: string
        - jsonPath: ".spec.partitions"
          name: Partitions
          type: integer
        - jsonPath: ".status.mirrors"
          name: Mirrors
          type: integer
        - jsonPath: ".status.messages"
          name: Messages
          type: integer
        - jsonPath: ".status.conditions[?(@.type==\"Ready\")].status"
          name: Ready
          type: string
        - jsonPath: ".metadata.creationTimestamp"
          name: Age
          type: date
        - jsonPath: ".status.conditions[?(@.type==\"Ready\")].message"
          name: Message
          priority: 1
          type: string
      name: v1alpha1
      schema:
        openAPIV3Schema:
          description: "A topic of a cluster of message brokers: its exchange, and the queues bound to it."
          properties:
            spec:
              description: What a topic should be.
              properties:
                adoption:
                  default: AdoptIfCompatible
                  description: What to do with an exchange or queue of this name that is there already.
                  enum:
                    - AdoptIfCompatible
                    - Refuse
                  type: string
                bindings:
                  description: "What comes to its queues from other exchanges. Every queue gets all of it, whatever its `routingKeys`. It does not pass\nthrough this topic's exchange, so a `Topic` that has this one as its `source` gets none of it: name the exchange that is\npublished to."
                  items:
                    description: "Messages of another exchange that come to all of the topic's queues."
                    properties:
                      routingKey:
                        default: ""
                        description: "The key or pattern. Left out, it is empty: of a `topic` or `direct` exchange, only messages with an empty routing key\ncome then. For all messages of a `topic` exchange, say `#`."
                        maxLength: 255
                        type: string
                      source:
                        description: The other exchange.
                        maxLength: 255
                        type: string
                        x-kubernetes-validations:
                          - message: bindings.source is the name of another exchange, has 1 to 255 bytes and no line break, and is not the topic itself
                            rule: "self.size() > 0 && !self.matches('[\\\\x00\\\\n\\\\r]')"
                    required:
                      - source
                    type: object
                  maxItems: 256
                  type: array
                cluster:
                  description: "The `MessageQueue` of the same namespace that it lives in."
                  maxLength: 253
                  type: string
                  x-kubernetes-validations:
                    - message: cluster is the name of a MessageQueue in the same namespace, and must not be empty
                      rule: "self.size() > 0"
                    - message: "cluster cannot be changed, because messages do not move with it; make a second Topic in the other cluster"
                      rule: "self == oldSelf"
                deletionPolicy:
                  default: Retain
                  description: "What becomes of exchange, bindings, queues and messages when this resource is deleted. Where another `Topic` waits\nfor all of it, as after a rename, nothing is deleted, and that one takes it over; not one whose `adoption` is `Refuse`."
                  enum:
                    - Retain
                    - Delete
                    - DeleteIfEmpty
                  type: string
                mirrors:
                  description: "On how many brokers its queues are kept. Default: the cluster's."
                  format: int32
                  nullable: true
                  type: integer
                  x-kubernetes-validations:
                    - message: "mirrors must be between 1 and 7; 3 survive the loss of one broker, 5 of two"
                      rule: "self >= 1 && self <= 7"
                name:
                  description: "Its name, and its exchange's. Default: the name of this resource."
                  maxLength: 255
                  nullable: true
                  type: string
                  x-kubernetes-validations:
                    - message: "a topic's name has 1 to 255 bytes, no line break, and does not begin with 'amq.', which is reserved"
                      rule: "self.size() > 0 && !self.startsWith('amq.') && !self.matches('[\\\\x00\\\\n\\\\r]')"
                partitions:
                  default: 0
                  description: "Logs that keep what is published to it, and share it by its routing keys; each can be read as a stream, as\n`<name>-0` and so on. Default: none, and only its queues keep messages. May be raised, which gives keys other partitions\nfrom then on."
                  format: int32
                  type: integer
                  x-kubernetes-validations:
                    - message: partitions must be between 0 (nothing is kept but in queues) and 1024
                      rule: "self >= 0 && self <= 1024"
                    - message: "partitions cannot be lowered, because the messages of those that go would be lost; make a second Topic"
                      rule: "self >= oldSelf"
                queues:
                  description: Its queues. All their attributes can be changed while they are used.
                  items:
                    description: A queue of a topic.
                    properties:
                      consumerTimeout:
                        description: "How long a consumer may leave a delivery unacknowledged before it is cancelled and its messages are requeued,\nsuch as `30m`; from `1ms` to `3650d`."
                        maxLength: 40
                        minLength: 2
                        nullable: true
                        pattern: "^([0-9]{1,9}d)?([0-9]{1,9}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?([0-9]{1,12}ms)?$"
                        type: string
                      deadLetter:
                        description: "Where messages go that are rejected, expire, overflow or pass the delivery limit. Default: they are dropped."
                        nullable: true
                        properties:
                          exchange:
                            description: "An exchange of the same virtual host. The empty name is the default exchange, where `routingKey` names a queue."
                            maxLength: 255
                            pattern: "^[^\\x00\\n\\r]*$"
                            type: string
                          routingKey:
                            description: "The routing key of dead letters. Default: the keys that they were published with."
                            maxLength: 255
                            nullable: true
                            pattern: "^[^\\x00\\n\\r]*$"
                            type: string
                          strategy:
                            description: What becomes of a dead letter that no queue takes.
                            enum:
                              - at-most-once
                              - at-least-once
                            nullable: true
                            type: string
                        required:
                          - exchange
                        type: object
                      delay:
                        description: "How long each message waits before it can be delivered, such as `10s`; at most `366d`. A longer one counts only for new\nmessages."
                        maxLength: 40
                        minLength: 2
                        nullable: true
                        pattern: "^([0-9]{1,9}d)?([0-9]{1,9}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?([0-9]{1,12}ms)?$"
                        type: string
                      deliveryLimit:
                        description: "How many deliveries of a message may fail; after one more it is dropped or dead-lettered. -1 is no limit."
                        format: int32
                        maximum: 2147483647.0
                        minimum: -1.0
                        nullable: true
                        type: integer
                      expires:
                        description: "After so long without a consumer, a get or a declaration by a client, the queue is deleted with its messages;\nfrom `1ms` to `3650d`. The queue of a `Topic` is then declared again, empty, and misses what is published until\nthen."
                        maxLength: 40
                        minLength: 2
                        nullable: true
                        pattern: "^([0-9]{1,9}d)?([0-9]{1,9}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?([0-9]{1,12}ms)?$"
                        type: string
                      maxLength:
                        description: "The most messages that are ready. A change acts at once: with `drop-head`, a lower limit removes messages."
                        format: int64
                        minimum: 0.0
                        nullable: true
                        type: integer
                      maxLengthBytes:
                        description: "The most bytes of the bodies of messages that are ready, such as `512Mi`."
                        maxLength: 32
                        nullable: true
                        pattern: "^[0-9]+(\\.[0-9]{1,9})?([KMGTPE]i|[kMGTPE]|[eE][0-9]{1,2})?$"
                        type: string
                      maxPriority:
                        description: "The highest priority of messages; a higher one counts as this."
                        format: int32
                        maximum: 255.0
                        minimum: 0.0
                        nullable: true
                        type: integer
                      messageTtl:
                        description: "How long a message may wait before it is dropped or dead-lettered, such as `30s`, `7d` or `500ms`; at most\n`3650d`. A change counts for new messages; among the first attributes of a queue, also for those that wait."
                        maxLength: 40
                        minLength: 2
                        nullable: true
                        pattern: "^([0-9]{1,9}d)?([0-9]{1,9}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?([0-9]{1,12}ms)?$"
                        type: string
                      name:
                        description: Its name.
                        maxLength: 255
                        type: string
                        x-kubernetes-validations:
                          - message: "a queue's name has 1 to 255 bytes, no line break, and does not begin with 'amq.', which is reserved"
                            rule: "self.size() > 0 && !self.startsWith('amq.') && !self.matches('[\\\\x00\\\\n\\\\r]')"
                      order:
                        description: The order in which messages of one priority are delivered.
                        enum:
                          - fifo
                          - lifo
                        nullable: true
                        type: string
                      overflow:
                        description: What a full queue does.
                        enum:
                          - drop-head
                          - reject-publish
                          - reject-publish-dlx
                        nullable: true
                        type: string
                      routingKeys:
                        description: "The keys or patterns of the messages that it gets. Default: all messages of a topic or fanout exchange; of a direct\none those whose routing key is the queue's name."
                        items:
                          maxLength: 255
                          type: string
                        maxItems: 64
                        type: array
                      singleActiveConsumer:
                        description: "Only one consumer at a time gets messages; the next takes over when it goes."
                        nullable: true
                        type: boolean
                    required:
                      - name
                    type: object
                  maxItems: 256
                  type: array
                  x-kubernetes-list-map-keys:
                    - name
                  x-kubernetes-list-type: map
                retention:
                  description: "How long and how much its partitions keep. Default: everything."
                  nullable: true
                  properties:
                    age:
                      description: "The oldest that a message may be, such as `7d` or `12h`."
                      maxLength: 40
                      nullable: true
                      type: string
                      x-kubernetes-validations:
                        - message: retention.age must be a time of at least one second, such as 7d, 12h or 1d12h (units d, h, m, s)
                          rule: "self.matches('^([0-9]{1,9}d)?([0-9]{1,9}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$') && self.matches('[1-9]')"
                    bytes:
                      description: "The most bytes of one partition, such as `10Gi`."
                      maxLength: 32
                      nullable: true
                      type: string
                      x-kubernetes-validations:
                        - message: retention.bytes must be a quantity of at least 1Mi, such as 10Gi
                          rule: "isQuantity(self) && quantity(self).compareTo(quantity('1Mi')) >= 0"
                  type: object
                  x-kubernetes-validations:
                    - message: "retention needs age, bytes, or both; leave it out to keep everything"
                      rule: "has(self.age) || has(self.bytes)"
                type:
                  default: topic
                  description: How its exchange routes.
                  enum:
                    - topic
                    - direct
                    - fanout
                  type: string
                  x-kubernetes-validations:
                    - message: "type cannot be changed, because bindings mean something else under another type; make a second Topic"
                      rule: "self == oldSelf"
                virtualHost:
                  default: "/"
                  description: "Its virtual host: `/`, or one of `spec.virtualHosts` of its cluster."
                  maxLength: 255
                  type: string
                  x-kubernetes-validations:
                    - message: "a virtual host's name has 1 to 255 bytes and no line break; the first one is called '/'"
                      rule: "self.size() > 0 && !self.matches('[\\\\x00\\\\n\\\\r]')"
                    - message: "virtualHost cannot be changed, because messages do not move with it; make a second Topic"
                      rule: "self == oldSelf"
              required:
                - cluster
              type: object
              x-kubernetes-validations:
                - message: "the name of a topic cannot be changed; make a second Topic, and delete this one when it is empty"
                  rule: "has(self.name) == has(oldSelf.name) && (!has(self.name) || self.name == oldSelf.name)"
                - message: "retention is of partitions, of which there are none; set partitions to at least 1, or leave retention out"
                  rule: "!has(self.retention) || self.partitions > 0"
                - message: "mirrors of a Topic cannot be changed by this version; make a second Topic with as many as you want"
                  rule: "has(self.mirrors) == has(oldSelf.mirrors) && (!has(self.mirrors) || self.mirrors == oldSelf.mirrors)"
            status:
              default:
                observedGeneration: -1
              description: What a topic is.
              nullable: true
              properties:
                conditions:
                  description: What holds of it, and why.
                  items:
                    description: Condition contains details for one aspect of the current state of this API Resource.
                    properties:
                      lastTransitionTime:
                        description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                        format: date-time
                        type: string
                      message:
                        description: message is a human readable message indicating details about the transition. This may be an empty string.
                        type: string
                      observedGeneration:
                        description: "observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance."
                        format: int64
                        type: integer
                      reason:
                        description: "reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty."
                        type: string
                      status:
                        description: status of the condition, one of True, False, Unknown.
                        type: string
                      type:
                        description: type of condition in CamelCase or in foo.example.com/CamelCase.
                        type: string
                    required:
                      - lastTransitionTime
                      - message
                      - reason
                      - status
                      - type
                    type: object
                  type: array
                  x-kubernetes-list-map-keys:
                    - type
                  x-kubernetes-list-type: map
                consumers:
                  description: "Consumers of its queues. Left out while `messages` is."
                  format: int32
                  nullable: true
                  type: integer
                messages:
                  description: Messages in its queues, handed out ones too, and in its partitions. Left out while one of them has no leader.
                  format: int64
                  nullable: true
                  type: integer
                mirrors:
                  description: On how many brokers its queues are kept.
                  format: int32
                  nullable: true
                  type: integer
                observedGeneration:
                  description: The generation of the resource that the conditions speak of.
                  format: int64
                  nullable: true
                  type: integer
                partitions:
                  description: Its partitions.
                  items:
                    description: A queue of a topic, or a partition.
                    properties:
                      attributes:
                        additionalProperties:
                          type: string
                        description: "The attributes that are in force: the result of the spec, policies, and the defaults of its type."
                        type: object
                      consumers:
                        description: "Its consumers; 0 while it has no `leader`."
                        format: int32
                        type: integer
                      leader:
                        description: The broker that leads it, by its number.
                        format: int64
                        nullable: true
                        type: integer
                      messages:
                        description: "Its messages, handed out ones too. While it has no `leader` they are not counted, and this is 0."
                        format: int64
                        type: integer
                      name:
                        description: Its name.
                        type: string
                      operatorPolicy:
                        description: The operator policy that applies to it.
                        nullable: true
                        type: string
                      policy:
                        description: The policy that applies to it.
                        nullable: true
                        type: string
                    required:
                      - consumers
                      - messages
                      - name
                    type: object
                  type: array
                  x-kubernetes-list-map-keys:
                    - name
                  x-kubernetes-list-type: map
                queues:
                  description: Its queues.
                  items:
                    description: A queue of a topic, or a partition.
                    properties:
                      attributes:
                        additionalProperties:
                          type: string
                        description: "The attributes that are in force: the result of the spec, policies, and the defaults of its type."
                        type: object
                      consumers:
                        description: "Its consumers; 0 while it has no `leader`."
                        format: int32
                        type: integer
                      leader:
                        description: The broker that leads it, by its number.
                        format: int64
                        nullable: true
                        type: integer
                      messages:
                        description: "Its messages, handed out ones too. While it has no `leader` they are not counted, and this is 0."
                        format: int64
                        type: integer
                      name:
                        description: Its name.
                        type: string
                      operatorPolicy:
                        description: The operator policy that applies to it.
                        nullable: true
                        type: string
                      policy:
                        description: The policy that applies to it.
                        nullable: true
                        type: string
                    required:
                      - consumers
                      - messages
                      - name
                    type: object
                  type: array
                  x-kubernetes-list-map-keys:
                    - name
                  x-kubernetes-list-type: map
              type: object
          required:
            - spec
          title: Topic
          type: object
          x-kubernetes-validations:
            - message: "a topic's name has 1 to 255 bytes, no line break, and does not begin with 'amq.', which is reserved"
              rule: "has(self.spec.name) || !self.metadata.name.startsWith('amq.')"
      served: true
      storage: true
      subresources:
        status: {}
