# Generated from src/kubernetes/api by `cargo xtask fix`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: "Prune=false,Delete=false"
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
  name: messagequeues.ferrymq.io
spec:
  group: ferrymq.io
  names:
    categories:
      - messaging
    kind: MessageQueue
    plural: messagequeues
    shortNames:
      - mq
    singular: messagequeue
  scope: Namespaced
  versions:
    - additionalPrinterColumns:
        - jsonPath: ".status.conditions[?(@.type==\"Ready\")].status"
          name: Ready
          type: string
        - jsonPath: ".spec.replicas"
          name: Replicas
          type: integer
        - jsonPath: ".status.readyReplicas"
          name: Serving
          type: integer
        - jsonPath: ".status.version"
          name: Version
          type: string
        - jsonPath: ".status.messages"
          name: Messages
          type: integer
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
          description: A cluster of message brokers.
          properties:
            spec:
              description: What a cluster of brokers should be.
              properties:
                backup:
                  description: "Where the cluster is archived, and when backups of it are made. Default: nowhere. Setting it, or another destination,\nkey or bandwidth, restarts the brokers one after the other."
                  nullable: true
                  properties:
                    bandwidth:
                      description: "The most that a broker gives to the archive a second, before it is compressed, such as `50Mi`. Default: as much as\nthere is."
                      maxLength: 32
                      nullable: true
                      type: string
                      x-kubernetes-validations:
                        - message: "backup.bandwidth must be a quantity of at least 64Ki, such as 50Mi; leave it out for no limit"
                          rule: "isQuantity(self) && quantity(self).compareTo(quantity('64Ki')) >= 0"
                    destination:
                      description: The store or volume.
                      properties:
                        azure:
                          description: A container of Azure Blob Storage.
                          nullable: true
                          properties:
                            account:
                              description: The storage account.
                              maxLength: 255
                              minLength: 1
                              type: string
                            container:
                              description: The container.
                              maxLength: 255
                              minLength: 1
                              type: string
                            credentialsSecret:
                              description: "The Secret with `access-key`. Default: the identity that the brokers' pods have."
                              maxLength: 253
                              minLength: 1
                              nullable: true
                              type: string
                            prefix:
                              description: What the names of all objects begin with.
                              maxLength: 512
                              type: string
                          required:
                            - account
                            - container
                          type: object
                        gcs:
                          description: A bucket of Google Cloud Storage.
                          nullable: true
                          properties:
                            bucket:
                              description: Its name.
                              maxLength: 255
                              minLength: 1
                              type: string
                            credentialsSecret:
                              description: "The Secret with `service-account.json`. Default: the identity that the brokers' pods have."
                              maxLength: 253
                              minLength: 1
                              nullable: true
                              type: string
                            prefix:
                              description: What the names of all objects begin with.
                              maxLength: 512
                              type: string
                          required:
                            - bucket
                          type: object
                        s3:
                          description: A bucket of Amazon S3, or of a store that speaks as it does and knows conditional writes.
                          nullable: true
                          properties:
                            bucket:
                              description: Its name.
                              maxLength: 255
                              minLength: 1
                              type: string
                            caSecret:
                              description: "The Secret whose entry `ca.crt` has the authorities, as PEM, that may have signed the certificate of the store. Default:\nthe public ones, which are trusted in any case."
                              maxLength: 253
                              minLength: 1
                              nullable: true
                              type: string
                            credentialsSecret:
                              description: "The Secret with `access-key-id` and `secret-access-key`. Default: the identity that the brokers' pods have."
                              maxLength: 253
                              minLength: 1
                              nullable: true
                              type: string
                            endpoint:
                              description: "The URL of the store. Default: Amazon's."
                              maxLength: 512
                              nullable: true
                              type: string
                              x-kubernetes-validations:
                                - message: "s3.endpoint is a URL that begins with http:// or https://; leave it out for Amazon's"
                                  rule: "self.startsWith('http://') || self.startsWith('https://')"
                            prefix:
                              description: What the names of all objects begin with.
                              maxLength: 512
                              type: string
                            region:
                              description: "Its region. Default: `us-east-1`."
                              maxLength: 64
                              minLength: 1
                              nullable: true
                              type: string
                          required:
                            - bucket
                          type: object
                        volumeClaim:
                          description: A volume that all brokers mount.
                          nullable: true
                          properties:
                            name:
                              description: "Its claim, of the same namespace; it must be one that several machines may mount (`ReadWriteMany`) where there are\nseveral brokers."
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                            - name
                          type: object
                      type: object
                      x-kubernetes-validations:
                        - message: "a destination is one of s3, gcs, azure and volumeClaim; set one of them, and only one"
                          rule: "[has(self.s3), has(self.gcs), has(self.azure), has(self.volumeClaim)].exists_one(it, it)"
                    encryptionSecret:
                      description: "The Secret whose entry `encryption-key` (16 to 4096 bytes, of any kind) all objects are encrypted with. Keep it: what\nis encrypted with a key that is lost is lost. Default: they are not encrypted."
                      maxLength: 253
                      minLength: 1
                      nullable: true
                      type: string
                    retention:
                      description: "Which backups are kept. The last one that was completed always is. Default: all."
                      nullable: true
                      properties:
                        last:
                          description: "The last so many. Default: any number."
                          format: int32
                          nullable: true
                          type: integer
                          x-kubernetes-validations:
                            - message: "retention.last must be between 1 and 1000: the last backup is always kept"
                              rule: "self >= 1 && self <= 1000"
                        maxAge:
                          description: "Those that are not older, such as `30d`. Default: of any age."
                          maxLength: 40
                          nullable: true
                          type: string
                      type: object
                    schedule:
                      description: "When a `Backup` is made, as in a crontab: minute, hour, day of the month, month, day of the week; in UTC. Default: by\nhand only."
                      maxLength: 128
                      nullable: true
                      type: string
                      x-kubernetes-validations:
                        - message: "a schedule is a crontab of five fields in UTC (minute, hour, day of the month, month, day of the week), such as '0 2 * * *'"
                          rule: "self.matches('^\\\\s*(\\\\S+\\\\s+){4}\\\\S+\\\\s*$')"
                    verify:
                      description: "When the last backup is restored to see whether it can be, as in a crontab, such as `0 4 * * 0` for Sundays at four;\nin UTC. A pod beside the cluster does it, and what it makes goes again. Default: when somebody asks for it."
                      maxLength: 128
                      nullable: true
                      type: string
                      x-kubernetes-validations:
                        - message: "a schedule is a crontab of five fields in UTC (minute, hour, day of the month, month, day of the week), such as '0 2 * * *'"
                          rule: "self.matches('^\\\\s*(\\\\S+\\\\s+){4}\\\\S+\\\\s*$')"
                  required:
                    - destination
                  type: object
                config:
                  description: Settings of the brokers.
                  nullable: true
                  properties:
                    memoryHighWater:
                      description: "The most memory that a broker may take before its publishers wait. Default: a share of what its\ncontainer has."
                      maxLength: 32
                      nullable: true
                      type: string
                      x-kubernetes-validations:
                        - message: config.memoryHighWater must be a quantity of at least 16Mi, such as 512Mi
                          rule: "isQuantity(self) && quantity(self).compareTo(quantity('16Mi')) >= 0"
                  type: object
                image:
                  description: "The image of the brokers. Default: the operator's own. An operator that is upgraded leaves running brokers on the\nimage that they have; set this to move them."
                  maxLength: 1024
                  nullable: true
                  type: string
                  x-kubernetes-validations:
                    - message: "image must not be empty; leave it out for the image that the operator brings"
                      rule: "self.size() > 0"
                imagePullPolicy:
                  description: When an image is pulled.
                  enum:
                    - Always
                    - IfNotPresent
                    - Never
                  nullable: true
                  type: string
                imagePullSecrets:
                  description: Secrets of the registry that the image comes from.
                  items:
                    description: A Secret of the same namespace.
                    properties:
                      name:
                        description: Its name.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                      - name
                    type: object
                  maxItems: 16
                  type: array
                  x-kubernetes-list-map-keys:
                    - name
                  x-kubernetes-list-type: map
                listeners:
                  description: "The ports for clients. Default: AMQP 0-9-1 at port 5672; where `tls` is set, over TLS at port 5671 as well.\nA list replaces these defaults. The management API and the console are served only if it names a listener for them."
                  items:
                    description: A port for clients.
                    properties:
                      expose:
                        description: "How it is reached besides the Service of the cluster, which has every listener. Default: not at all."
                        nullable: true
                        properties:
                          annotations:
                            additionalProperties:
                              type: string
                            description: "Annotations of these Services: by them clouds are told what a load balancer should be, and a DNS which name it has."
                            maxProperties: 64
                            type: object
                            x-kubernetes-validations:
                              - message: "annotations that begin with ferrymq.io/ are the operator's own; use others"
                                rule: "self.all(key, !key.startsWith('ferrymq.io/'))"
                          brokerHost:
                            description: "The same of each broker, with `{ordinal}` for its number: `mq-{ordinal}.shop.example`."
                            maxLength: 253
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                              - message: "expose.brokerHost is the name of a host whose first part has {ordinal} for the broker's number, with '-' on either side of it where there is more: mq-{ordinal}.shop.example"
                                rule: "self.matches('^([a-z0-9]([-a-z0-9]{0,40}[a-z0-9])?-)?[{]ordinal[}](-[a-z0-9]([-a-z0-9]{0,10}[a-z0-9])?)?([.][a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)+$')"
                          eachBroker:
                            description: "Whether each broker gets a Service of the same kind as well, for clients that are to reach a certain one, or know\nseveral and pick."
                            type: boolean
                          externalTrafficPolicy:
                            description: Whether a machine passes on to brokers elsewhere.
                            enum:
                              - Cluster
                              - Local
                            nullable: true
                            type: string
                          host:
                            description: "The name that clients outside use, such as `mq.shop.example`; somebody has to make it lead here. It is in the status,\nand in the certificate where one is made. Default: the address of the load balancer, or of a machine."
                            maxLength: 253
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                              - message: expose.host is the name of a host in lower case, such as mq.shop.example
                                rule: "self.matches('^([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?[.])*[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$')"
                          loadBalancerClass:
                            description: "Who makes the load balancer. Default: whoever does by default."
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          loadBalancerSourceRanges:
                            description: "Blocks of addresses that the load balancer lets in, such as `203.0.113.0/24`. Default: all."
                            items:
                              maxLength: 43
                              type: string
                            maxItems: 64
                            type: array
                            x-kubernetes-validations:
                              - message: expose.loadBalancerSourceRanges are at most 64 blocks of addresses, such as 203.0.113.0/24
                                rule: "self.all(block, block.matches('^((25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])[.]){3}(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])/([0-9]|[12][0-9]|3[0-2])$') || block.matches('^[0-9a-f:]*:[0-9a-f:]*(([0-9]+[.]){3}[0-9]+)?/([0-9]|[1-9][0-9]|1[01][0-9]|12[0-8])$'))"
                          nodePort:
                            description: "The port of every machine. Default: one that Kubernetes picks, and that stays."
                            format: int32
                            nullable: true
                            type: integer
                            x-kubernetes-validations:
                              - message: a port is a number between 1 and 65535
                                rule: "self >= 1 && self <= 65535"
                          port:
                            description: "The port of the Service. Default: that of the listener."
                            format: int32
                            nullable: true
                            type: integer
                            x-kubernetes-validations:
                              - message: a port is a number between 1 and 65535
                                rule: "self >= 1 && self <= 65535"
                          type:
                            description: By what kind of Service.
                            enum:
                              - ClusterIP
                              - NodePort
                              - LoadBalancer
                            type: string
                        required:
                          - type
                        type: object
                        x-kubernetes-validations:
                          - message: "expose.nodePort is for type NodePort or LoadBalancer; with ClusterIP no machine has a port for it"
                            rule: "!has(self.nodePort) || self.type != 'ClusterIP'"
                          - message: "expose.loadBalancerClass and expose.loadBalancerSourceRanges are for type LoadBalancer; with another one they change nothing"
                            rule: "(!has(self.loadBalancerClass) && !has(self.loadBalancerSourceRanges)) || self.type == 'LoadBalancer'"
                          - message: "expose.externalTrafficPolicy is for type NodePort or LoadBalancer; nothing comes from outside with ClusterIP"
                            rule: "!has(self.externalTrafficPolicy) || self.type != 'ClusterIP'"
                          - message: "expose.brokerHost is for eachBroker: true; without it no broker has a Service of its own"
                            rule: "!has(self.brokerHost) || (has(self.eachBroker) && self.eachBroker)"
                      from:
                        description: "Who may connect, as in the `from` of a NetworkPolicy: pods, namespaces, blocks of addresses. Default: everybody;\nfor the protocol `prometheus`, those of `networkPolicy.metricsFrom`."
                        items:
                          description: NetworkPolicyPeer describes a peer to allow traffic to/from. Only certain combinations of fields are allowed
                          properties:
                            ipBlock:
                              description: ipBlock defines policy on a particular IPBlock. If this field is set then neither of the other fields can be.
                              properties:
                                cidr:
                                  description: "cidr is a string representing the IPBlock Valid examples are \"192.168.1.0/24\" or \"2001:db8::/64\""
                                  type: string
                                except:
                                  description: "except is a slice of CIDRs that should not be included within an IPBlock Valid examples are \"192.168.1.0/24\" or \"2001:db8::/64\" Except values will be rejected if they are outside the cidr range"
                                  items:
                                    type: string
                                  type: array
                              required:
                                - cidr
                              type: object
                            namespaceSelector:
                              description: "namespaceSelector selects namespaces using cluster-scoped labels. This field follows standard label selector semantics; if present but empty, it selects all namespaces.\n\nIf podSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the namespaces selected by namespaceSelector. Otherwise it selects all pods in the namespaces selected by namespaceSelector."
                              properties:
                                matchExpressions:
                                  description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                  items:
                                    description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                    properties:
                                      key:
                                        description: key is the label key that the selector applies to.
                                        type: string
                                      operator:
                                        description: "operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist."
                                        type: string
                                      values:
                                        description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                      - key
                                      - operator
                                    type: object
                                  type: array
                                matchLabels:
                                  additionalProperties:
                                    type: string
                                  description: "matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is \"key\", the operator is \"In\", and the values array contains only \"value\". The requirements are ANDed."
                                  type: object
                              type: object
                            podSelector:
                              description: "podSelector is a label selector which selects pods. This field follows standard label selector semantics; if present but empty, it selects all pods.\n\nIf namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the Namespaces selected by NamespaceSelector. Otherwise it selects the pods matching podSelector in the policy's own namespace."
                              properties:
                                matchExpressions:
                                  description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                  items:
                                    description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                    properties:
                                      key:
                                        description: key is the label key that the selector applies to.
                                        type: string
                                      operator:
                                        description: "operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist."
                                        type: string
                                      values:
                                        description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                      - key
                                      - operator
                                    type: object
                                  type: array
                                matchLabels:
                                  additionalProperties:
                                    type: string
                                  description: "matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is \"key\", the operator is \"In\", and the values array contains only \"value\". The requirements are ANDed."
                                  type: object
                              type: object
                          type: object
                        maxItems: 32
                        type: array
                      name:
                        description: Its name, which is the name of the port of the Service too.
                        maxLength: 63
                        type: string
                        x-kubernetes-validations:
                          - message: "a listener's name becomes the name of a port: use at most 15 lower-case letters, digits and '-', with a letter among them and no '-' at either end; 'link', 'admin' and 'metrics' are the broker's own"
                            rule: "self.size() <= 15 && self.matches('^([a-z0-9]+-)*[a-z0-9]+$') && self.matches('[a-z]') && self != 'link' && self != 'admin' && self != 'metrics'"
                      port:
                        description: The port, of the brokers and of the Service.
                        format: int32
                        type: integer
                        x-kubernetes-validations:
                          - message: "a listener's port must be between 1024 and 65535 (brokers do not run as root), and none of 7400, 7500, 9419 and 15008 (links, admin API, metrics, a mesh)"
                            rule: "self >= 1024 && self <= 65535 && self != 7400 && self != 7500 && self != 9419 && self != 15008"
                      protocol:
                        description: What is spoken there.
                        enum:
                          - amqp
                          - management
                          - prometheus
                        type: string
                      tls:
                        description: Whether TLS is spoken there.
                        type: boolean
                    required:
                      - name
                      - port
                      - protocol
                    type: object
                  maxItems: 16
                  minItems: 1
                  nullable: true
                  type: array
                  x-kubernetes-list-map-keys:
                    - name
                  x-kubernetes-list-type: map
                  x-kubernetes-validations:
                    - message: "two listeners have the same port; give each its own"
                      rule: "self.all(l, self.exists_one(m, m.port == l.port))"
                    - message: "no listener has the protocol amqp, and a list of listeners replaces the usual ones; add one with name amqp, protocol amqp and port 5672"
                      rule: "self.exists(l, l.protocol == 'amqp')"
                    - message: "a listener with the protocol prometheus cannot have tls: true; take that out, and say in its from who may connect"
                      rule: "!self.exists(l, l.protocol == 'prometheus' && has(l.tls) && l.tls)"
                mirrors:
                  description: "On how many brokers a queue is kept that says nothing of it itself. A message is confirmed when it is on the disks\nof most of them. Default: 3, or replicas where these are fewer."
                  format: int32
                  nullable: true
                  type: integer
                  x-kubernetes-validations:
                    - message: "mirrors must be between 1 and 7; 3 survive the loss of one broker, 5 of two"
                      rule: "self >= 1 && self <= 7"
                networkPolicy:
                  description: "Who may reach the brokers in the network. Default: clients at the listeners, each from where its `from` says; whoever\nreads metrics; and to what the brokers say among themselves only brokers and the operator."
                  nullable: true
                  properties:
                    metricsFrom:
                      description: "Who may read the metrics, as in the `from` of a NetworkPolicy. Default: everybody."
                      items:
                        description: NetworkPolicyPeer describes a peer to allow traffic to/from. Only certain combinations of fields are allowed
                        properties:
                          ipBlock:
                            description: ipBlock defines policy on a particular IPBlock. If this field is set then neither of the other fields can be.
                            properties:
                              cidr:
                                description: "cidr is a string representing the IPBlock Valid examples are \"192.168.1.0/24\" or \"2001:db8::/64\""
                                type: string
                              except:
                                description: "except is a slice of CIDRs that should not be included within an IPBlock Valid examples are \"192.168.1.0/24\" or \"2001:db8::/64\" Except values will be rejected if they are outside the cidr range"
                                items:
                                  type: string
                                type: array
                            required:
                              - cidr
                            type: object
                          namespaceSelector:
                            description: "namespaceSelector selects namespaces using cluster-scoped labels. This field follows standard label selector semantics; if present but empty, it selects all namespaces.\n\nIf podSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the namespaces selected by namespaceSelector. Otherwise it selects all pods in the namespaces selected by namespaceSelector."
                            properties:
                              matchExpressions:
                                description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                items:
                                  description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                  properties:
                                    key:
                                      description: key is the label key that the selector applies to.
                                      type: string
                                    operator:
                                      description: "operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist."
                                      type: string
                                    values:
                                      description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                      items:
                                        type: string
                                      type: array
                                  required:
                                    - key
                                    - operator
                                  type: object
                                type: array
                              matchLabels:
                                additionalProperties:
                                  type: string
                                description: "matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is \"key\", the operator is \"In\", and the values array contains only \"value\". The requirements are ANDed."
                                type: object
                            type: object
                          podSelector:
                            description: "podSelector is a label selector which selects pods. This field follows standard label selector semantics; if present but empty, it selects all pods.\n\nIf namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the Namespaces selected by NamespaceSelector. Otherwise it selects the pods matching podSelector in the policy's own namespace."
                            properties:
                              matchExpressions:
                                description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                items:
                                  description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                  properties:
                                    key:
                                      description: key is the label key that the selector applies to.
                                      type: string
                                    operator:
                                      description: "operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist."
                                      type: string
                                    values:
                                      description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                      items:
                                        type: string
                                      type: array
                                  required:
                                    - key
                                    - operator
                                  type: object
                                type: array
                              matchLabels:
                                additionalProperties:
                                  type: string
                                description: "matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is \"key\", the operator is \"In\", and the values array contains only \"value\". The requirements are ANDed."
                                type: object
                            type: object
                        type: object
                      maxItems: 32
                      type: array
                    mode:
                      default: Managed
                      description: Who makes the NetworkPolicy.
                      enum:
                        - Managed
                        - Disabled
                      type: string
                  type: object
                paused:
                  default: false
                  description: "While it is true the operator changes nothing of this cluster; its status is kept up."
                  type: boolean
                podTemplate:
                  description: What the pods of the brokers have besides.
                  nullable: true
                  properties:
                    affinity:
                      description: "Where the brokers may run. What it says nothing of stays as it is by default: where there is no `podAntiAffinity`, no\ntwo brokers are on one machine if that can be."
                      nullable: true
                      properties:
                        nodeAffinity:
                          description: Describes node affinity scheduling rules for the pod.
                          properties:
                            preferredDuringSchedulingIgnoredDuringExecution:
                              description: "The scheduler will prefer to schedule pods to nodes that satisfy the affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling affinity expressions, etc.), compute a sum by iterating through the elements of this field and adding \"weight\" to the sum if the node matches the corresponding matchExpressions; the node(s) with the highest sum are the most preferred."
                              items:
                                description: "An empty preferred scheduling term matches all objects with implicit weight 0 (i.e. it's a no-op). A null preferred scheduling term matches no objects (i.e. is also a no-op)."
                                properties:
                                  preference:
                                    description: A node selector term, associated with the corresponding weight.
                                    properties:
                                      matchExpressions:
                                        description: "A list of node selector requirements by node's labels."
                                        items:
                                          description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                          properties:
                                            key:
                                              description: The label key that the selector applies to.
                                              type: string
                                            operator:
                                              description: "Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt."
                                              type: string
                                            values:
                                              description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                              items:
                                                type: string
                                              type: array
                                          required:
                                            - key
                                            - operator
                                          type: object
                                        type: array
                                      matchFields:
                                        description: "A list of node selector requirements by node's fields."
                                        items:
                                          description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                          properties:
                                            key:
                                              description: The label key that the selector applies to.
                                              type: string
                                            operator:
                                              description: "Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt."
                                              type: string
                                            values:
                                              description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                              items:
                                                type: string
                                              type: array
                                          required:
                                            - key
                                            - operator
                                          type: object
                                        type: array
                                    type: object
                                  weight:
                                    description: Weight associated with matching the corresponding nodeSelectorTerm, in the range 1-100.
                                    format: int32
                                    type: integer
                                required:
                                  - preference
                                  - weight
                                type: object
                              type: array
                            requiredDuringSchedulingIgnoredDuringExecution:
                              description: If the affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to an update), the system may or may not try to eventually evict the pod from its node.
                              properties:
                                nodeSelectorTerms:
                                  description: Required. A list of node selector terms. The terms are ORed.
                                  items:
                                    description: A null or empty node selector term matches no objects. The requirements of them are ANDed. The TopologySelectorTerm type implements a subset of the NodeSelectorTerm.
                                    properties:
                                      matchExpressions:
                                        description: "A list of node selector requirements by node's labels."
                                        items:
                                          description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                          properties:
                                            key:
                                              description: The label key that the selector applies to.
                                              type: string
                                            operator:
                                              description: "Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt."
                                              type: string
                                            values:
                                              description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                              items:
                                                type: string
                                              type: array
                                          required:
                                            - key
                                            - operator
                                          type: object
                                        type: array
                                      matchFields:
                                        description: "A list of node selector requirements by node's fields."
                                        items:
                                          description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                          properties:
                                            key:
                                              description: The label key that the selector applies to.
                                              type: string
                                            operator:
                                              description: "Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt."
                                              type: string
                                            values:
                                              description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                              items:
                                                type: string
                                              type: array
                                          required:
                                            - key
                                            - operator
                                          type: object
                                        type: array
                                    type: object
                                  type: array
                              required:
                                - nodeSelectorTerms
                              type: object
                          type: object
                        podAffinity:
                          description: Describes pod affinity scheduling rules (e.g. co-locate this pod in the same node, zone, etc. as some other pod(s)).
                          properties:
                            preferredDuringSchedulingIgnoredDuringExecution:
                              description: "The scheduler will prefer to schedule pods to nodes that satisfy the affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling affinity expressions, etc.), compute a sum by iterating through the elements of this field and adding \"weight\" to the sum if the node has pods which matches the corresponding podAffinityTerm; the node(s) with the highest sum are the most preferred."
                              items:
                                description: The weights of all of the matched WeightedPodAffinityTerm fields are added per-node to find the most preferred node(s)
                                properties:
                                  podAffinityTerm:
                                    description: Required. A pod affinity term, associated with the corresponding weight.
                                    properties:
                                      labelSelector:
                                        description: "A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods."
                                        properties:
                                          matchExpressions:
                                            description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                            items:
                                              description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                              properties:
                                                key:
                                                  description: key is the label key that the selector applies to.
                                                  type: string
                                                operator:
                                                  description: "operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist."
                                                  type: string
                                                values:
                                                  description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                  items:
                                                    type: string
                                                  type: array
                                              required:
                                                - key
                                                - operator
                                              type: object
                                            type: array
                                          matchLabels:
                                            additionalProperties:
                                              type: string
                                            description: "matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is \"key\", the operator is \"In\", and the values array contains only \"value\". The requirements are ANDed."
                                            type: object
                                        type: object
                                      matchLabelKeys:
                                        description: "MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set."
                                        items:
                                          type: string
                                        type: array
                                      mismatchLabelKeys:
                                        description: "MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set."
                                        items:
                                          type: string
                                        type: array
                                      namespaceSelector:
                                        description: "A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means \"this pod's namespace\". An empty selector ({}) matches all namespaces."
                                        properties:
                                          matchExpressions:
                                            description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                            items:
                                              description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                              properties:
                                                key:
                                                  description: key is the label key that the selector applies to.
                                                  type: string
                                                operator:
                                                  description: "operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist."
                                                  type: string
                                                values:
                                                  description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                  items:
                                                    type: string
                                                  type: array
                                              required:
                                                - key
                                                - operator
                                              type: object
                                            type: array
                                          matchLabels:
                                            additionalProperties:
                                              type: string
                                            description: "matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is \"key\", the operator is \"In\", and the values array contains only \"value\". The requirements are ANDed."
                                            type: object
                                        type: object
                                      namespaces:
                                        description: "namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means \"this pod's namespace\"."
                                        items:
                                          type: string
                                        type: array
                                      topologyKey:
                                        description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                                        type: string
                                    required:
                                      - topologyKey
                                    type: object
                                  weight:
                                    description: weight associated with matching the corresponding podAffinityTerm, in the range 1-100.
                                    format: int32
                                    type: integer
                                required:
                                  - podAffinityTerm
                                  - weight
                                type: object
                              type: array
                            requiredDuringSchedulingIgnoredDuringExecution:
                              description: If the affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to a pod label update), the system may or may not try to eventually evict the pod from its node. When there are multiple elements, the lists of nodes corresponding to each podAffinityTerm are intersected, i.e. all terms must be satisfied.
                              items:
                                description: "Defines a set of pods (namely those matching the labelSelector relative to the given namespace(s)) that this pod should be co-located (affinity) or not co-located (anti-affinity) with, where co-located is defined as running on a node whose value of the label with key <topologyKey> matches that of any node on which a pod of the set of pods is running"
                                properties:
                                  labelSelector:
                                    description: "A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods."
                                    properties:
                                      matchExpressions:
                                        description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                        items:
                                          description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                          properties:
                                            key:
                                              description: key is the label key that the selector applies to.
                                              type: string
                                            operator:
                                              description: "operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist."
                                              type: string
                                            values:
                                              description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                              items:
                                                type: string
                                              type: array
                                          required:
                                            - key
                                            - operator
                                          type: object
                                        type: array
                                      matchLabels:
                                        additionalProperties:
                                          type: string
                                        description: "matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is \"key\", the operator is \"In\", and the values array contains only \"value\". The requirements are ANDed."
                                        type: object
                                    type: object
                                  matchLabelKeys:
                                    description: "MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set."
                                    items:
                                      type: string
                                    type: array
                                  mismatchLabelKeys:
                                    description: "MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set."
                                    items:
                                      type: string
                                    type: array
                                  namespaceSelector:
                                    description: "A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means \"this pod's namespace\". An empty selector ({}) matches all namespaces."
                                    properties:
                                      matchExpressions:
                                        description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                        items:
                                          description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                          properties:
                                            key:
                                              description: key is the label key that the selector applies to.
                                              type: string
                                            operator:
                                              description: "operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist."
                                              type: string
                                            values:
                                              description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                              items:
                                                type: string
                                              type: array
                                          required:
                                            - key
                                            - operator
                                          type: object
                                        type: array
                                      matchLabels:
                                        additionalProperties:
                                          type: string
                                        description: "matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is \"key\", the operator is \"In\", and the values array contains only \"value\". The requirements are ANDed."
                                        type: object
                                    type: object
                                  namespaces:
                                    description: "namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means \"this pod's namespace\"."
                                    items:
                                      type: string
                                    type: array
                                  topologyKey:
                                    description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                                    type: string
                                required:
                                  - topologyKey
                                type: object
                              type: array
                          type: object
                        podAntiAffinity:
                          description: Describes pod anti-affinity scheduling rules (e.g. avoid putting this pod in the same node, zone, etc. as some other pod(s)).
                          properties:
                            preferredDuringSchedulingIgnoredDuringExecution:
                              description: "The scheduler will prefer to schedule pods to nodes that satisfy the anti-affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling anti-affinity expressions, etc.), compute a sum by iterating through the elements of this field and subtracting \"weight\" from the sum if the node has pods which matches the corresponding podAffinityTerm; the node(s) with the highest sum are the most preferred."
                              items:
                                description: The weights of all of the matched WeightedPodAffinityTerm fields are added per-node to find the most preferred node(s)
                                properties:
                                  podAffinityTerm:
                                    description: Required. A pod affinity term, associated with the corresponding weight.
                                    properties:
                                      labelSelector:
                                        description: "A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods."
                                        properties:
                                          matchExpressions:
                                            description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                            items:
                                              description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                              properties:
                                                key:
                                                  description: key is the label key that the selector applies to.
                                                  type: string
                                                operator:
                                                  description: "operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist."
                                                  type: string
                                                values:
                                                  description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                  items:
                                                    type: string
                                                  type: array
                                              required:
                                                - key
                                                - operator
                                              type: object
                                            type: array
                                          matchLabels:
                                            additionalProperties:
                                              type: string
                                            description: "matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is \"key\", the operator is \"In\", and the values array contains only \"value\". The requirements are ANDed."
                                            type: object
                                        type: object
                                      matchLabelKeys:
                                        description: "MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set."
                                        items:
                                          type: string
                                        type: array
                                      mismatchLabelKeys:
                                        description: "MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set."
                                        items:
                                          type: string
                                        type: array
                                      namespaceSelector:
                                        description: "A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means \"this pod's namespace\". An empty selector ({}) matches all namespaces."
                                        properties:
                                          matchExpressions:
                                            description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                            items:
                                              description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                              properties:
                                                key:
                                                  description: key is the label key that the selector applies to.
                                                  type: string
                                                operator:
                                                  description: "operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist."
                                                  type: string
                                                values:
                                                  description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                  items:
                                                    type: string
                                                  type: array
                                              required:
                                                - key
                                                - operator
                                              type: object
                                            type: array
                                          matchLabels:
                                            additionalProperties:
                                              type: string
                                            description: "matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is \"key\", the operator is \"In\", and the values array contains only \"value\". The requirements are ANDed."
                                            type: object
                                        type: object
                                      namespaces:
                                        description: "namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means \"this pod's namespace\"."
                                        items:
                                          type: string
                                        type: array
                                      topologyKey:
                                        description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                                        type: string
                                    required:
                                      - topologyKey
                                    type: object
                                  weight:
                                    description: weight associated with matching the corresponding podAffinityTerm, in the range 1-100.
                                    format: int32
                                    type: integer
                                required:
                                  - podAffinityTerm
                                  - weight
                                type: object
                              type: array
                            requiredDuringSchedulingIgnoredDuringExecution:
                              description: If the anti-affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the anti-affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to a pod label update), the system may or may not try to eventually evict the pod from its node. When there are multiple elements, the lists of nodes corresponding to each podAffinityTerm are intersected, i.e. all terms must be satisfied.
                              items:
                                description: "Defines a set of pods (namely those matching the labelSelector relative to the given namespace(s)) that this pod should be co-located (affinity) or not co-located (anti-affinity) with, where co-located is defined as running on a node whose value of the label with key <topologyKey> matches that of any node on which a pod of the set of pods is running"
                                properties:
                                  labelSelector:
                                    description: "A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods."
                                    properties:
                                      matchExpressions:
                                        description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                        items:
                                          description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                          properties:
                                            key:
                                              description: key is the label key that the selector applies to.
                                              type: string
                                            operator:
                                              description: "operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist."
                                              type: string
                                            values:
                                              description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                              items:
                                                type: string
                                              type: array
                                          required:
                                            - key
                                            - operator
                                          type: object
                                        type: array
                                      matchLabels:
                                        additionalProperties:
                                          type: string
                                        description: "matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is \"key\", the operator is \"In\", and the values array contains only \"value\". The requirements are ANDed."
                                        type: object
                                    type: object
                                  matchLabelKeys:
                                    description: "MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set."
                                    items:
                                      type: string
                                    type: array
                                  mismatchLabelKeys:
                                    description: "MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set."
                                    items:
                                      type: string
                                    type: array
                                  namespaceSelector:
                                    description: "A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means \"this pod's namespace\". An empty selector ({}) matches all namespaces."
                                    properties:
                                      matchExpressions:
                                        description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                        items:
                                          description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                          properties:
                                            key:
                                              description: key is the label key that the selector applies to.
                                              type: string
                                            operator:
                                              description: "operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist."
                                              type: string
                                            values:
                                              description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                              items:
                                                type: string
                                              type: array
                                          required:
                                            - key
                                            - operator
                                          type: object
                                        type: array
                                      matchLabels:
                                        additionalProperties:
                                          type: string
                                        description: "matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is \"key\", the operator is \"In\", and the values array contains only \"value\". The requirements are ANDed."
                                        type: object
                                    type: object
                                  namespaces:
                                    description: "namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means \"this pod's namespace\"."
                                    items:
                                      type: string
                                    type: array
                                  topologyKey:
                                    description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                                    type: string
                                required:
                                  - topologyKey
                                type: object
                              type: array
                          type: object
                      type: object
                    annotations:
                      additionalProperties:
                        type: string
                      description: More annotations.
                      maxProperties: 64
                      type: object
                      x-kubernetes-validations:
                        - message: "annotations that begin with ferrymq.io/ are the operator's own; use others"
                          rule: "self.all(key, !key.startsWith('ferrymq.io/'))"
                    labels:
                      additionalProperties:
                        type: string
                      description: More labels.
                      maxProperties: 64
                      type: object
                      x-kubernetes-validations:
                        - message: "labels that begin with app.kubernetes.io/ or ferrymq.io/ are the operator's own; use others"
                          rule: "self.all(key, !key.startsWith('app.kubernetes.io/') && !key.startsWith('ferrymq.io/'))"
                    nodeSelector:
                      additionalProperties:
                        type: string
                      description: Labels that a node must have.
                      maxProperties: 64
                      type: object
                    priorityClassName:
                      description: How important they are.
                      maxLength: 253
                      nullable: true
                      type: string
                    tolerations:
                      description: Taints of nodes that the brokers put up with.
                      items:
                        description: "The pod this Toleration is attached to tolerates any taint that matches the triple <key,value,effect> using the matching operator <operator>."
                        properties:
                          effect:
                            description: Effect indicates the taint effect to match. Empty means match all taint effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                            type: string
                          key:
                            description: "Key is the taint key that the toleration applies to. Empty means match all taint keys. If the key is empty, operator must be Exists; this combination means to match all values and all keys."
                            type: string
                          operator:
                            description: "Operator represents a key's relationship to the value. Valid operators are Exists and Equal. Defaults to Equal. Exists is equivalent to wildcard for value, so that a pod can tolerate all taints of a particular category."
                            type: string
                          tolerationSeconds:
                            description: TolerationSeconds represents the period of time the toleration (which must be of effect NoExecute, otherwise this field is ignored) tolerates the taint. By default, it is not set, which means tolerate the taint forever (do not evict). Zero and negative values will be treated as 0 (evict immediately) by the system.
                            format: int64
                            type: integer
                          value:
                            description: Value is the taint value the toleration matches to. If the operator is Exists, the value should be empty, otherwise just a regular string.
                            type: string
                        type: object
                      maxItems: 64
                      type: array
                  type: object
                replicas:
                  default: 3
                  description: "How many brokers there are; each has a volume of its own. Three survive the loss of one.\n\nWhere there are to be fewer, those that go are emptied first; that is refused where queues have more mirrors than\nthere would be brokers. With 0 no broker runs, and the volumes keep what they hold."
                  format: int32
                  type: integer
                  x-kubernetes-validations:
                    - message: "replicas must be between 0 and 99; with 0 no broker runs, and the volumes keep what they hold"
                      rule: "self >= 0 && self <= 99"
                resources:
                  description: "CPU and memory of each broker. The limit of memory, where there is one, bounds what a broker takes before its\npublishers wait."
                  nullable: true
                  properties:
                    claims:
                      description: "Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.\n\nThis field depends on the DynamicResourceAllocation feature gate.\n\nThis field is immutable. It can only be set for containers."
                      items:
                        description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                        properties:
                          name:
                            description: Name must match the name of one entry in pod.spec.resourceClaims of the Pod where this field is used. It makes that resource available inside a container.
                            type: string
                          request:
                            description: Request is the name chosen for a request in the referenced claim. If empty, everything from the claim is made available, otherwise only the result of this request.
                            type: string
                        required:
                          - name
                        type: object
                      type: array
                    limits:
                      additionalProperties:
                        description: "Quantity is a fixed-point representation of a number. It provides convenient marshaling/unmarshaling in JSON and YAML, in addition to String() and AsInt64() accessors.\n\nThe serialization format is:\n\n``` <quantity>        ::= <signedNumber><suffix>\n\n\t(Note that <suffix> may be empty, from the \"\" case in <decimalSI>.)\n\n<digit>           ::= 0 | 1 | ... | 9 <digits>          ::= <digit> | <digit><digits> <number>          ::= <digits> | <digits>.<digits> | <digits>. | .<digits> <sign>            ::= \"+\" | \"-\" <signedNumber>    ::= <number> | <sign><number> <suffix>          ::= <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::= Ki | Mi | Gi | Ti | Pi | Ei\n\n\t(International System of units; See: http://physics.nist.gov/cuu/Units/binary.html)\n\n<decimalSI>       ::= m | \"\" | k | M | G | T | P | E\n\n\t(Note that 1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)\n\n<decimalExponent> ::= \"e\" <signedNumber> | \"E\" <signedNumber> ```\n\nNo matter which of the three exponent forms is used, no quantity may represent a number greater than 2^63-1 in magnitude, nor may it have more than 3 decimal places. Numbers larger or more precise will be capped or rounded up. (E.g.: 0.1m will rounded up to 1m.) This may be extended in the future if we require larger or smaller quantities.\n\nWhen a Quantity is parsed from a string, it will remember the type of suffix it had, and will use the same type again when it is serialized.\n\nBefore serializing, Quantity will be put in \"canonical form\". This means that Exponent/suffix will be adjusted up or down (with a corresponding increase or decrease in Mantissa) such that:\n\n- No precision is lost - No fractional digits will be emitted - The exponent (or suffix) is as large as possible.\n\nThe sign will be omitted unless the number is negative.\n\nExamples:\n\n- 1.5 will be serialized as \"1500m\" - 1.5Gi will be serialized as \"1536Mi\"\n\nNote that the quantity will NEVER be internally represented by a floating point number. That is the whole point of this exercise.\n\nNon-canonical values will still parse as long as they are well formed, but will be re-emitted in their canonical form. (So always use canonical form, or don't diff.)\n\nThis format is intended to make it difficult to use these numbers without writing some sort of special handling code in the hopes that that will cause implementors to also use a fixed point implementation."
                        x-kubernetes-int-or-string: true
                      description: "Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                      type: object
                    requests:
                      additionalProperties:
                        description: "Quantity is a fixed-point representation of a number. It provides convenient marshaling/unmarshaling in JSON and YAML, in addition to String() and AsInt64() accessors.\n\nThe serialization format is:\n\n``` <quantity>        ::= <signedNumber><suffix>\n\n\t(Note that <suffix> may be empty, from the \"\" case in <decimalSI>.)\n\n<digit>           ::= 0 | 1 | ... | 9 <digits>          ::= <digit> | <digit><digits> <number>          ::= <digits> | <digits>.<digits> | <digits>. | .<digits> <sign>            ::= \"+\" | \"-\" <signedNumber>    ::= <number> | <sign><number> <suffix>          ::= <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::= Ki | Mi | Gi | Ti | Pi | Ei\n\n\t(International System of units; See: http://physics.nist.gov/cuu/Units/binary.html)\n\n<decimalSI>       ::= m | \"\" | k | M | G | T | P | E\n\n\t(Note that 1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)\n\n<decimalExponent> ::= \"e\" <signedNumber> | \"E\" <signedNumber> ```\n\nNo matter which of the three exponent forms is used, no quantity may represent a number greater than 2^63-1 in magnitude, nor may it have more than 3 decimal places. Numbers larger or more precise will be capped or rounded up. (E.g.: 0.1m will rounded up to 1m.) This may be extended in the future if we require larger or smaller quantities.\n\nWhen a Quantity is parsed from a string, it will remember the type of suffix it had, and will use the same type again when it is serialized.\n\nBefore serializing, Quantity will be put in \"canonical form\". This means that Exponent/suffix will be adjusted up or down (with a corresponding increase or decrease in Mantissa) such that:\n\n- No precision is lost - No fractional digits will be emitted - The exponent (or suffix) is as large as possible.\n\nThe sign will be omitted unless the number is negative.\n\nExamples:\n\n- 1.5 will be serialized as \"1500m\" - 1.5Gi will be serialized as \"1536Mi\"\n\nNote that the quantity will NEVER be internally represented by a floating point number. That is the whole point of this exercise.\n\nNon-canonical values will still parse as long as they are well formed, but will be re-emitted in their canonical form. (So always use canonical form, or don't diff.)\n\nThis format is intended to make it difficult to use these numbers without writing some sort of special handling code in the hopes that that will cause implementors to also use a fixed point implementation."
                        x-kubernetes-int-or-string: true
                      description: "Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                      type: object
                  type: object
                restoreFrom:
                  description: "What the cluster begins with, where that is what another one had. It can only be said when the `MessageQueue` is made,\nand can be taken out only once the cluster is formed. It can be put back as long as shards are left to restore."
                  nullable: true
                  properties:
                    allowPartial:
                      default: false
                      description: "What is missing in the archive or damaged is left out, and listed in the status. Default: the cluster is not formed then."
                      type: boolean
                    backup:
                      description: "The backup, by the name of its `Backup`. Default: all that was archived."
                      maxLength: 253
                      minLength: 1
                      nullable: true
                      type: string
                    cluster:
                      description: "Namespace and name of the other cluster, such as `shop/orders`. Where there were several of that name, the last one\nthat has what is asked for. Default: those of this one."
                      maxLength: 317
                      nullable: true
                      type: string
                      x-kubernetes-validations:
                        - message: "restoreFrom.cluster is namespace and name of a MessageQueue, such as shop/orders; or its folder in the archive, with the uid behind that"
                          rule: "self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?/[a-z]([-a-z0-9]*[a-z0-9])?(/[-a-z0-9]+)?$')"
                    destination:
                      description: The store or volume that the other cluster was archived in.
                      properties:
                        azure:
                          description: A container of Azure Blob Storage.
                          nullable: true
                          properties:
                            account:
                              description: The storage account.
                              maxLength: 255
                              minLength: 1
                              type: string
                            container:
                              description: The container.
                              maxLength: 255
                              minLength: 1
                              type: string
                            credentialsSecret:
                              description: "The Secret with `access-key`. Default: the identity that the brokers' pods have."
                              maxLength: 253
                              minLength: 1
                              nullable: true
                              type: string
                            prefix:
                              description: What the names of all objects begin with.
                              maxLength: 512
                              type: string
                          required:
                            - account
                            - container
                          type: object
                        gcs:
                          description: A bucket of Google Cloud Storage.
                          nullable: true
                          properties:
                            bucket:
                              description: Its name.
                              maxLength: 255
                              minLength: 1
                              type: string
                            credentialsSecret:
                              description: "The Secret with `service-account.json`. Default: the identity that the brokers' pods have."
                              maxLength: 253
                              minLength: 1
                              nullable: true
                              type: string
                            prefix:
                              description: What the names of all objects begin with.
                              maxLength: 512
                              type: string
                          required:
                            - bucket
                          type: object
                        s3:
                          description: A bucket of Amazon S3, or of a store that speaks as it does and knows conditional writes.
                          nullable: true
                          properties:
                            bucket:
                              description: Its name.
                              maxLength: 255
                              minLength: 1
                              type: string
                            caSecret:
                              description: "The Secret whose entry `ca.crt` has the authorities, as PEM, that may have signed the certificate of the store. Default:\nthe public ones, which are trusted in any case."
                              maxLength: 253
                              minLength: 1
                              nullable: true
                              type: string
                            credentialsSecret:
                              description: "The Secret with `access-key-id` and `secret-access-key`. Default: the identity that the brokers' pods have."
                              maxLength: 253
                              minLength: 1
                              nullable: true
                              type: string
                            endpoint:
                              description: "The URL of the store. Default: Amazon's."
                              maxLength: 512
                              nullable: true
                              type: string
                              x-kubernetes-validations:
                                - message: "s3.endpoint is a URL that begins with http:// or https://; leave it out for Amazon's"
                                  rule: "self.startsWith('http://') || self.startsWith('https://')"
                            prefix:
                              description: What the names of all objects begin with.
                              maxLength: 512
                              type: string
                            region:
                              description: "Its region. Default: `us-east-1`."
                              maxLength: 64
                              minLength: 1
                              nullable: true
                              type: string
                          required:
                            - bucket
                          type: object
                        volumeClaim:
                          description: A volume that all brokers mount.
                          nullable: true
                          properties:
                            name:
                              description: "Its claim, of the same namespace; it must be one that several machines may mount (`ReadWriteMany`) where there are\nseveral brokers."
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                            - name
                          type: object
                      type: object
                      x-kubernetes-validations:
                        - message: "a destination is one of s3, gcs, azure and volumeClaim; set one of them, and only one"
                          rule: "[has(self.s3), has(self.gcs), has(self.azure), has(self.volumeClaim)].exists_one(it, it)"
                    encryptionSecret:
                      description: "The Secret whose entry `encryption-key` its objects are encrypted with."
                      maxLength: 253
                      minLength: 1
                      nullable: true
                      type: string
                    time:
                      description: "As it was right before this time, such as `2026-11-28T14:03:20Z`."
                      maxLength: 64
                      nullable: true
                      type: string
                      x-kubernetes-validations:
                        - message: "restoreFrom.time is a time with its zone, as RFC 3339 writes it, such as 2026-11-28T14:03:20Z"
                          rule: "self.matches('^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]+)?(Z|[+-][0-9]{2}:[0-9]{2})$')"
                  required:
                    - destination
                  type: object
                  x-kubernetes-validations:
                    - message: "a restore is to a backup or to a time, and not to both; leave both out for all that was archived"
                      rule: "!has(self.backup) || !has(self.time)"
                storage:
                  description: The volume of each broker.
                  properties:
                    autoGrow:
                      description: "Lets volumes grow by themselves when they are nearly full. Default: they do not."
                      nullable: true
                      properties:
                        limit:
                          description: "The size that they never outgrow, such as `100Gi`. When a disk is full to four fifths, or has less than 256 MiB\nfree, the volumes of all brokers grow by half, and what they have grown by stays."
                          maxLength: 32
                          type: string
                          x-kubernetes-validations:
                            - message: storage.autoGrow.limit must be a quantity of at least storage.size, such as 100Gi
                              rule: isQuantity(self)
                      required:
                        - limit
                      type: object
                    reclaimPolicy:
                      default: Retain
                      description: "What becomes of it when the `MessageQueue` is deleted. What is retained is found again by a `MessageQueue` of the\nsame name. `Retain` counts at once, also while the cluster is paused."
                      enum:
                        - Retain
                        - Delete
                      type: string
                    size:
                      description: "Its size, such as `20Gi`. Where it is raised, volumes grow, if their class lets them (`allowVolumeExpansion`). Where\nit is lowered, one broker after the other is emptied and gets a smaller one."
                      maxLength: 32
                      type: string
                      x-kubernetes-validations:
                        - message: "storage.size must be a quantity of at least 64Mi, such as 20Gi; the journal of a broker needs room to write"
                          rule: "isQuantity(self) && quantity(self).compareTo(quantity('64Mi')) >= 0"
                    storageClassName:
                      description: "Its class. Default: the default one of the Kubernetes cluster."
                      maxLength: 253
                      nullable: true
                      type: string
                  required:
                    - size
                  type: object
                  x-kubernetes-validations:
                    - message: "storage.storageClassName cannot be changed, because volumes keep the class that they were made with; make a second MessageQueue instead"
                      rule: "has(self.storageClassName) == has(oldSelf.storageClassName) && (!has(self.storageClassName) || self.storageClassName == oldSelf.storageClassName)"
                    - message: storage.autoGrow.limit must be a quantity of at least storage.size, such as 100Gi
                      rule: "!has(self.autoGrow) || !isQuantity(self.autoGrow.limit) || !isQuantity(self.size) || quantity(self.autoGrow.limit).compareTo(quantity(self.size)) >= 0"
                tls:
                  description: "TLS of the listeners that have `tls: true`. Brokers speak TLS among themselves in any case, with certificates that\nthe operator makes."
                  nullable: true
                  properties:
                    authorityDuration:
                      description: "With mode `Generated`: how long the authority is good that signs them, such as `730d`. Default: five years."
                      maxLength: 40
                      nullable: true
                      type: string
                      x-kubernetes-validations:
                        - message: "a certificate's duration must be a time of at least one hour, such as 90d or 12h (units d, h, m, s)"
                          rule: "self.matches('^([0-9]{1,9}d)?([0-9]{1,9}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$') && (self.matches('^0*[1-9][0-9]*d') || self.matches('^(0+d)?0*[1-9][0-9]*h'))"
                    certificateDuration:
                      description: "How long a certificate is good, such as `30d`; it is renewed at two thirds of that. Default: 90 days."
                      maxLength: 40
                      nullable: true
                      type: string
                      x-kubernetes-validations:
                        - message: "a certificate's duration must be a time of at least one hour, such as 90d or 12h (units d, h, m, s)"
                          rule: "self.matches('^([0-9]{1,9}d)?([0-9]{1,9}h)?([0-9]{1,9}m)?([0-9]{1,9}s)?$') && (self.matches('^0*[1-9][0-9]*d') || self.matches('^(0+d)?0*[1-9][0-9]*h'))"
                    clusterNames:
                      default: true
                      description: "Whether the certificate is for the names within the Kubernetes cluster as well: of the Service, and of each broker.\nIssuers of public names sign none of these; for one of ACME, such as Let's Encrypt, say `false`."
                      type: boolean
                    issuerRef:
                      description: "With mode `CertManager`: who issues the certificate."
                      nullable: true
                      properties:
                        group:
                          default: cert-manager.io
                          description: Its API group.
                          maxLength: 253
                          minLength: 1
                          type: string
                        kind:
                          default: Issuer
                          description: "Its kind: `Issuer`, of the same namespace, or `ClusterIssuer`."
                          maxLength: 63
                          minLength: 1
                          type: string
                        name:
                          description: Its name.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                        - name
                      type: object
                    mode:
                      default: Generated
                      description: Who makes the certificate.
                      enum:
                        - Generated
                        - Secret
                        - CertManager
                        - Disabled
                      type: string
                    names:
                      description: "More names that clients connect by: of hosts, `*.shop.example` for all of a domain, or IPv4 addresses. The hosts of\nlisteners that are exposed are there anyway."
                      items:
                        maxLength: 253
                        type: string
                      maxItems: 32
                      type: array
                      x-kubernetes-validations:
                        - message: "tls.names are at most 32 names of hosts in lower case (mq.shop.example, *.shop.example) or IPv4 addresses"
                          rule: "self.all(name, name.matches('^([*][.])?([a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?[.])*[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$'))"
                    secretName:
                      description: "With mode `Secret`: the Secret with certificate (`tls.crt`) and key (`tls.key`), and with the authority's certificate\n(`ca.crt`) where clients do not know it anyway. It is read again whenever it changes."
                      maxLength: 253
                      minLength: 1
                      nullable: true
                      type: string
                  type: object
                  x-kubernetes-validations:
                    - message: "tls.secretName is needed with mode Secret, and only then; it names the Secret with tls.crt and tls.key"
                      rule: "(self.mode == 'Secret') == has(self.secretName)"
                    - message: "tls.issuerRef is needed with mode CertManager, and only then; it names the issuer of the certificate"
                      rule: "(self.mode == 'CertManager') == has(self.issuerRef)"
                    - message: "tls.names are for certificates that are made (mode Generated or CertManager); in this mode they change nothing"
                      rule: "!has(self.names) || self.mode == 'Generated' || self.mode == 'CertManager'"
                    - message: "tls.certificateDuration is for certificates that are made (mode Generated or CertManager); in this mode it changes nothing"
                      rule: "!has(self.certificateDuration) || self.mode == 'Generated' || self.mode == 'CertManager'"
                    - message: "tls.authorityDuration is for the authority that mode Generated makes; in this mode it changes nothing"
                      rule: "!has(self.authorityDuration) || self.mode == 'Generated'"
                topologySpread:
                  default:
                    key: topology.kubernetes.io/zone
                  description: Over what the brokers are spread, and the mirrors of every queue with them.
                  properties:
                    key:
                      default: topology.kubernetes.io/zone
                      description: "The label of Kubernetes' nodes that tells these apart: what has the same value there may be lost together. No queue has\ntwo mirrors in one zone, or rack, as long as there are enough of them."
                      maxLength: 317
                      minLength: 1
                      type: string
                  type: object
                upgrade:
                  description: "When brokers that serve may be restarted, and who has to agree. Default: as soon as every message is safe without\nthe one that restarts."
                  nullable: true
                  properties:
                    approval:
                      default: Automatic
                      description: "Whether a person has to agree. With `Manual` nothing that restarts brokers begins until the plan in the status is\napproved: `kubectl annotate mq/NAME --overwrite ferrymq.io/approved-plan=ID`."
                      enum:
                        - Automatic
                        - Manual
                      type: string
                    maintenanceWindows:
                      description: "The only times at which restarts begin. Default: any time. Where there are some, a newer operator moves brokers\nwhose image the spec does not name to its own image in them."
                      items:
                        description: A time at which restarts may begin.
                        properties:
                          cron:
                            description: "When it opens, as in a crontab: minute, hour, day of the month, month, day of the week."
                            maxLength: 128
                            type: string
                            x-kubernetes-validations:
                              - message: "cron has the five fields of a crontab (minute, hour, day of the month, month, day of the week), such as '0 3 * * 0' for Sundays at three, and the time zone a field of its own, such as Europe/Berlin"
                                rule: "self.matches('^\\\\s*(\\\\S+\\\\s+){4}\\\\S+\\\\s*$')"
                          duration:
                            description: "How long it stays open, such as `2h`."
                            maxLength: 40
                            type: string
                          timeZone:
                            description: "Where the clock hangs, such as `Europe/Berlin`. Default: UTC."
                            maxLength: 64
                            minLength: 1
                            nullable: true
                            type: string
                        required:
                          - cron
                          - duration
                        type: object
                      maxItems: 16
                      type: array
                  type: object
                virtualHosts:
                  description: "Virtual hosts with their limits and policies. `/` exists without being named. Changes restart nothing. A virtual host\nthat is taken out loses the settings and policies that it had from here, and keeps its queues and messages."
                  items:
                    description: A virtual host.
                    properties:
                      defaultQueueType:
                        description: "Which of RabbitMQ's defaults a queue has."
                        enum:
                          - classic
                          - quorum
                        nullable: true
                        type: string
                      limits:
                        description: "How much it may have. Default: no limit."
                        nullable: true
                        properties:
                          maxConnections:
                            description: The most connections, on all brokers together. Those that are open stay when it is lowered.
                            format: int32
                            maximum: 2147483647.0
                            minimum: 0.0
                            nullable: true
                            type: integer
                          maxQueues:
                            description: The most queues. Those that exist stay when it is lowered.
                            format: int32
                            maximum: 2147483647.0
                            minimum: 0.0
                            nullable: true
                            type: integer
                        type: object
                      name:
                        description: Its name.
                        maxLength: 255
                        minLength: 1
                        pattern: "^[^\\x00\\n\\r]*$"
                        type: string
                      operatorPolicies:
                        description: "Limits for queues that no argument, `Topic` or policy can raise. They set only `messageTtl`, `expires`, `maxLength`,\n`maxLengthBytes`, `overflow` and `deliveryLimit`. At most one applies to each queue, beside its policy."
                        items:
                          description: A policy or an operator policy.
                          properties:
                            alternateExchange:
                              description: "For exchanges: the exchange that gets the messages which match no binding."
                              maxLength: 255
                              nullable: true
                              pattern: "^[^\\x00\\n\\r]*$"
                              type: string
                            applyTo:
                              description: What a policy applies to.
                              enum:
                                - all
                                - queues
                                - classic_queues
                                - quorum_queues
                                - exchanges
                              nullable: true
                              type: string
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
                              minLength: 1
                              pattern: "^[^\\x00\\n\\r]*$"
                              type: string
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
                            pattern:
                              description: "A regular expression for the names that it applies to. It matches anywhere in a name unless it says where, and may\nlook ahead, as `^(?!amq\\.)` does."
                              maxLength: 1024
                              type: string
                            priority:
                              description: "Of those that match, the one with the highest priority applies. Default: 0."
                              format: int32
                              maximum: 2147483647.0
                              minimum: -2147483648.0
                              nullable: true
                              type: integer
                            singleActiveConsumer:
                              description: "Only one consumer at a time gets messages; the next takes over when it goes."
                              nullable: true
                              type: boolean
                          required:
                            - name
                            - pattern
                          type: object
                        maxItems: 64
                        type: array
                        x-kubernetes-list-map-keys:
                          - name
                        x-kubernetes-list-type: map
                      policies:
                        description: Attributes for queues and exchanges by their names, whoever declares them. At most one policy applies to each.
                        items:
                          description: A policy or an operator policy.
                          properties:
                            alternateExchange:
                              description: "For exchanges: the exchange that gets the messages which match no binding."
                              maxLength: 255
                              nullable: true
                              pattern: "^[^\\x00\\n\\r]*$"
                              type: string
                            applyTo:
                              description: What a policy applies to.
                              enum:
                                - all
                                - queues
                                - classic_queues
                                - quorum_queues
                                - exchanges
                              nullable: true
                              type: string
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
                              minLength: 1
                              pattern: "^[^\\x00\\n\\r]*$"
                              type: string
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
                            pattern:
                              description: "A regular expression for the names that it applies to. It matches anywhere in a name unless it says where, and may\nlook ahead, as `^(?!amq\\.)` does."
                              maxLength: 1024
                              type: string
                            priority:
                              description: "Of those that match, the one with the highest priority applies. Default: 0."
                              format: int32
                              maximum: 2147483647.0
                              minimum: -2147483648.0
                              nullable: true
                              type: integer
                            singleActiveConsumer:
                              description: "Only one consumer at a time gets messages; the next takes over when it goes."
                              nullable: true
                              type: boolean
                          required:
                            - name
                            - pattern
                          type: object
                        maxItems: 64
                        type: array
                        x-kubernetes-list-map-keys:
                          - name
                        x-kubernetes-list-type: map
                    required:
                      - name
                    type: object
                  maxItems: 256
                  type: array
                  x-kubernetes-list-map-keys:
                    - name
                  x-kubernetes-list-type: map
              required:
                - storage
              type: object
              x-kubernetes-validations:
                - message: "mirrors must be at most replicas: each mirror needs a broker of its own; raise replicas or lower mirrors"
                  rule: "!has(self.mirrors) || self.replicas == 0 || self.mirrors <= self.replicas"
                - message: "a listener has tls: true, and there is no certificate for it; say in spec.tls where it comes from (mode Generated makes one)"
                  rule: "!has(self.listeners) || !self.listeners.exists(l, has(l.tls) && l.tls) || (has(self.tls) && self.tls.mode != 'Disabled')"
                - message: "spec.tls is set, and no listener has tls: true; set it on one, or leave listeners out for the usual two (amqp at 5672, amqps at 5671)"
                  rule: "!has(self.tls) || self.tls.mode == 'Disabled' || !has(self.listeners) || self.listeners.exists(l, has(l.tls) && l.tls)"
                - message: "tls.clusterNames is false, and no other name is given, so the certificate would be for nobody; put the names that clients connect by into tls.names, or into expose.host of a listener with tls: true"
                  rule: "!has(self.tls) || !has(self.tls.clusterNames) || self.tls.clusterNames || !(self.tls.mode in ['Generated', 'CertManager']) || has(self.tls.names) || (has(self.listeners) && self.listeners.exists(l, has(l.tls) && l.tls && has(l.expose) && (has(l.expose.host) || has(l.expose.brokerHost))))"
                - message: "mirrors cannot be changed once the MessageQueue is made, because queues that took it as their default would not follow; set mirrors on the Topic instead"
                  rule: "(!has(self.mirrors) && !has(oldSelf.mirrors)) || (has(self.mirrors) ? self.mirrors : (self.replicas < 3 ? self.replicas : 3)) == (has(oldSelf.mirrors) ? oldSelf.mirrors : (oldSelf.replicas < 3 ? oldSelf.replicas : 3))"
            status:
              default:
                observedGeneration: -1
              description: What a cluster of brokers is.
              nullable: true
              properties:
                backup:
                  description: The backups that there are.
                  nullable: true
                  properties:
                    last:
                      description: The last one that was completed.
                      type: string
                    lastTime:
                      description: When that was.
                      format: date-time
                      type: string
                    recoverableFrom:
                      description: "When the oldest one was completed. A new cluster can begin with what there was at any time since, except within a gap\nof the archive. Gaps do not move this time, and `ContinuousArchiving` tells of one only until the next backup."
                      format: date-time
                      type: string
                    verifiedTime:
                      description: When one was last restored to see whether it can be, and could.
                      format: date-time
                      nullable: true
                      type: string
                  required:
                    - last
                    - lastTime
                    - recoverableFrom
                  type: object
                binding:
                  description: The Secret with all that a client needs, in the form of the service binding specification.
                  nullable: true
                  properties:
                    name:
                      description: Its name.
                      type: string
                  required:
                    - name
                  type: object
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
                credentialsVersion:
                  description: "Which state of the credentials' Secret the brokers were told."
                  nullable: true
                  type: string
                endpoints:
                  description: Where clients connect.
                  items:
                    description: Where clients connect.
                    properties:
                      address:
                        description: Host and port, within the Kubernetes cluster.
                        type: string
                      brokers:
                        description: "Each broker's own, where it is exposed so."
                        items:
                          description: Where clients reach one broker.
                          properties:
                            address:
                              description: Host and port, within the Kubernetes cluster.
                              type: string
                            external:
                              description: Host and port, from outside of it.
                              nullable: true
                              type: string
                            name:
                              description: Its pod.
                              type: string
                          required:
                            - address
                            - name
                          type: object
                        type: array
                      external:
                        description: "Host and port, from outside of it; none where it is not exposed, or nothing has given it an address yet."
                        nullable: true
                        type: string
                      name:
                        description: The listener.
                        type: string
                      protocol:
                        description: "What is spoken there: `amqp`, `amqps`, `http` or `https`."
                        type: string
                    required:
                      - address
                      - name
                      - protocol
                    type: object
                  type: array
                  x-kubernetes-list-map-keys:
                    - name
                  x-kubernetes-list-type: map
                formation:
                  description: "How the cluster was formed. Written before it is formed; while it stands, no second cluster is ever formed."
                  nullable: true
                  properties:
                    clusterId:
                      description: "The cluster's id."
                      type: string
                    complete:
                      default: false
                      description: A broker said that it belongs to this cluster.
                      type: boolean
                    members:
                      description: "Its first brokers; none where the cluster was found on volumes that had been retained."
                      items:
                        description: A first broker of a cluster.
                        properties:
                          ordinal:
                            description: Its place in the StatefulSet.
                            format: int32
                            type: integer
                          uuid:
                            description: Its identity, as its data directory had it.
                            type: string
                        required:
                          - ordinal
                          - uuid
                        type: object
                      type: array
                    mirrors:
                      description: "On how many brokers a queue is kept that says nothing of it itself; unknown until a cluster that was found tells it."
                      format: int32
                      nullable: true
                      type: integer
                    time:
                      description: When this was written.
                      format: date-time
                      type: string
                  required:
                    - clusterId
                    - time
                  type: object
                messages:
                  description: Messages in all queues. Left out while a shard has no leader.
                  format: int64
                  nullable: true
                  type: integer
                nodes:
                  description: The brokers.
                  items:
                    description: A broker.
                    properties:
                      diskUsedPercent:
                        description: How full the disk is that its data is on, of a hundred.
                        format: int32
                        nullable: true
                        type: integer
                      id:
                        description: "Its number in the cluster; another one after it lost its data."
                        format: int64
                        nullable: true
                        type: integer
                      leaders:
                        description: Shards that it leads.
                        format: int32
                        nullable: true
                        type: integer
                      name:
                        description: Its pod.
                        type: string
                      replicas:
                        description: Shards that it holds a replica of.
                        format: int32
                        nullable: true
                        type: integer
                      state:
                        description: Where it is in its life.
                        enum:
                          - Absent
                          - Silent
                          - Unformed
                          - Joining
                          - Starting
                          - Serving
                          - Stopping
                          - Draining
                        type: string
                      version:
                        description: The version that it runs.
                        nullable: true
                        type: string
                      zone:
                        description: The zone that it is in.
                        nullable: true
                        type: string
                    required:
                      - name
                      - state
                    type: object
                  type: array
                  x-kubernetes-list-map-keys:
                    - name
                  x-kubernetes-list-type: map
                observedGeneration:
                  description: The generation of the resource that the conditions speak of.
                  format: int64
                  nullable: true
                  type: integer
                plan:
                  description: "The restarts that are to come, in their order; none where every broker runs what it should."
                  nullable: true
                  properties:
                    id:
                      description: "What the annotation `ferrymq.io/approved-plan` approves it by."
                      type: string
                    image:
                      description: The image that they are to run.
                      type: string
                    nextWindow:
                      description: When the next maintenance window opens, where it waits for one.
                      format: date-time
                      nullable: true
                      type: string
                    restarts:
                      description: The brokers that are to be restarted, in this order, one at a time.
                      items:
                        type: string
                      type: array
                    waitsFor:
                      description: What restarts wait for.
                      enum:
                        - Approval
                        - MaintenanceWindow
                      nullable: true
                      type: string
                  required:
                    - id
                    - image
                    - restarts
                  type: object
                queues:
                  description: Queues in all virtual hosts.
                  format: int64
                  nullable: true
                  type: integer
                readyReplicas:
                  default: 0
                  description: Brokers that serve clients.
                  format: int32
                  type: integer
                replicas:
                  default: 0
                  description: Brokers that there are.
                  format: int32
                  type: integer
                restored:
                  description: What the cluster was made of, where that is what another one had.
                  nullable: true
                  properties:
                    folder:
                      description: The folder of the other cluster in its archive.
                      type: string
                    missing:
                      description: "What was left out because it was missing or damaged, is in another folder of that name, or is past its retention, a\nsentence each: the first twenty."
                      items:
                        type: string
                      type: array
                    shardsLeft:
                      description: Shards that were not there yet when a broker last said so. Left out once all are there.
                      format: int32
                      nullable: true
                      type: integer
                    what:
                      description: What of it.
                      type: string
                  required:
                    - folder
                    - what
                  type: object
                selector:
                  description: "The labels of the brokers' pods, as a selector."
                  nullable: true
                  type: string
                shards:
                  description: "The shards: what is replicated together."
                  nullable: true
                  properties:
                    healthy:
                      description: Those that have a leader and all of their mirrors, in sync.
                      format: int32
                      type: integer
                    total:
                      description: How many there are.
                      format: int32
                      type: integer
                    underReplicated:
                      description: Those that have a leader, and too few mirrors in sync.
                      format: int32
                      type: integer
                    withoutLeader:
                      description: Those that have no leader, and serve nobody.
                      format: int32
                      type: integer
                  required:
                    - healthy
                    - total
                    - underReplicated
                    - withoutLeader
                  type: object
                version:
                  description: "The version that runs; several, while it is changed."
                  nullable: true
                  type: string
              type: object
          required:
            - spec
          title: MessageQueue
          type: object
          x-kubernetes-validations:
            - message: "the name of a MessageQueue becomes part of the names of its pods and services: use at most 40 lower-case letters, digits and '-', beginning with a letter and ending with a letter or digit"
              rule: "self.metadata.name.matches('^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$')"
            - message: "restoreFrom cannot be taken out before the cluster is formed, as that would begin empty; leave it in until the MessageQueue is Ready, or delete the MessageQueue and make it again to begin with something else, or with nothing"
              rule: "!has(oldSelf.spec.restoreFrom) || has(self.spec.restoreFrom) || (has(oldSelf.status) && ((has(oldSelf.status.formation) && oldSelf.status.formation.complete) || (has(oldSelf.status.conditions) && oldSelf.status.conditions.exists(c, c.reason == 'ForeignCluster'))))"
            - message: "restoreFrom can only be said when the MessageQueue is made: nothing is restored into a cluster that is there; make a second MessageQueue instead"
              rule: "!has(self.spec.restoreFrom) || (has(oldSelf.spec.restoreFrom) && self.spec.restoreFrom == oldSelf.spec.restoreFrom) || (!has(oldSelf.spec.restoreFrom) && has(oldSelf.status) && has(oldSelf.status.restored) && has(oldSelf.status.restored.shardsLeft))"
      served: true
      storage: true
      subresources:
        scale:
          labelSelectorPath: ".status.selector"
          specReplicasPath: ".spec.replicas"
          statusReplicasPath: ".status.replicas"
        status: {}
