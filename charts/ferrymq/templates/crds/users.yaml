# Generated from src/kubernetes/api by `cargo xtask fix`; do not edit.
{{- if .Values.crds.enabled }}
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: "Prune=false,Delete=false"
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
  name: users.ferrymq.io
spec:
  group: ferrymq.io
  names:
    categories:
      - messaging
    kind: User
    plural: users
    shortNames:
      - mqu
    singular: user
  scope: Namespaced
  versions:
    - additionalPrinterColumns:
        - jsonPath: ".spec.cluster"
          name: Cluster
          type: string
        - jsonPath: ".status.binding.name"
          name: Secret
          type: string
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
          description: "A user of a cluster of message brokers: its password, and what it may do."
          properties:
            spec:
              description: What a user should be.
              properties:
                cluster:
                  description: "The `MessageQueue` of the same namespace that it is a user of."
                  maxLength: 253
                  type: string
                  x-kubernetes-validations:
                    - message: cluster is the name of a MessageQueue in the same namespace, and must not be empty
                      rule: "self.size() > 0"
                    - message: "cluster cannot be changed; make a second User in the other cluster"
                      rule: "self == oldSelf"
                deletionPolicy:
                  default: Delete
                  description: What becomes of the user when this resource is deleted.
                  enum:
                    - Delete
                    - Retain
                  type: string
                limits:
                  description: "How much it may have open. Default: no limit."
                  nullable: true
                  properties:
                    maxChannels:
                      description: The most channels of all its connections. Those that are open stay when it is lowered.
                      format: int32
                      maximum: 2147483647.0
                      minimum: 0.0
                      nullable: true
                      type: integer
                    maxConnections:
                      description: The most connections, on all brokers together. Those that are open stay when it is lowered.
                      format: int32
                      maximum: 2147483647.0
                      minimum: 0.0
                      nullable: true
                      type: integer
                  type: object
                name:
                  description: "The name that it logs in with. Default: the name of this resource."
                  maxLength: 255
                  nullable: true
                  type: string
                  x-kubernetes-validations:
                    - message: "a user's name has 1 to 255 bytes and no control characters"
                      rule: "self.size() > 0 && !self.matches('[\\\\x00-\\\\x1f\\\\x7f]')"
                passwordSecret:
                  description: "The Secret with its password. It must have the label `ferrymq.io/user-password: \"true\"`, which says that it is for\nusers. Default: a password is made, and is in the Secret that `status.binding` names."
                  nullable: true
                  properties:
                    name:
                      description: "A Secret of the same namespace, with the label `ferrymq.io/user-password: \"true\"`."
                      maxLength: 253
                      type: string
                      x-kubernetes-validations:
                        - message: "passwordSecret.name is the name of a Secret in the same namespace; leave passwordSecret out to have a password made"
                          rule: "self.size() > 0"
                    passwordKey:
                      default: password
                      description: The key of the password in it.
                      maxLength: 253
                      type: string
                      x-kubernetes-validations:
                        - message: "a key of a Secret must not be empty; leave it out for the usual one"
                          rule: "self.size() > 0"
                  required:
                    - name
                  type: object
                permissions:
                  description: "What it may do, by virtual host. Default: nothing; it can log in then, and no virtual host lets it in."
                  items:
                    description: "What a user may do on a virtual host: regular expressions for the names of exchanges and queues. They match anywhere in a\nname unless they say where, as `^orders\\\\.` does; an empty one matches no name, `.*` every one. The default exchange is\ncalled `amq.default` here."
                    properties:
                      configure:
                        default: ""
                        description: What it may make and delete.
                        maxLength: 1024
                        type: string
                        x-kubernetes-validations:
                          - message: "a permission is a regular expression of at most 1024 characters (RE2 with look-around; no back-references), such as ^orders\\.; an empty one allows nothing, and .* everything"
                            rule: "self.matches('[(][?]<?[=!]') || 'amq.topic'.matches(self) in [true, false]"
                      read:
                        default: ""
                        description: What it may consume from, and bind queues to.
                        maxLength: 1024
                        type: string
                        x-kubernetes-validations:
                          - message: "a permission is a regular expression of at most 1024 characters (RE2 with look-around; no back-references), such as ^orders\\.; an empty one allows nothing, and .* everything"
                            rule: "self.matches('[(][?]<?[=!]') || 'amq.topic'.matches(self) in [true, false]"
                      virtualHost:
                        default: "/"
                        description: The virtual host.
                        maxLength: 255
                        type: string
                        x-kubernetes-validations:
                          - message: "a virtual host's name has 1 to 255 bytes and no line break; the first one is called '/'"
                            rule: "self.size() > 0 && !self.matches('[\\\\x00\\\\n\\\\r]')"
                      write:
                        default: ""
                        description: What it may publish to, and bind.
                        maxLength: 1024
                        type: string
                        x-kubernetes-validations:
                          - message: "a permission is a regular expression of at most 1024 characters (RE2 with look-around; no back-references), such as ^orders\\.; an empty one allows nothing, and .* everything"
                            rule: "self.matches('[(][?]<?[=!]') || 'amq.topic'.matches(self) in [true, false]"
                    type: object
                  maxItems: 64
                  type: array
                  x-kubernetes-list-map-keys:
                    - virtualHost
                  x-kubernetes-list-type: map
                tags:
                  description: "What it may do in the management API and the console: `management`, `policymaker`, `monitoring`, `administrator`.\nDefault: it cannot use them."
                  items:
                    maxLength: 63
                    type: string
                  maxItems: 16
                  type: array
                  x-kubernetes-validations:
                    - message: a tag must be management, policymaker, monitoring or administrator
                      rule: "self.all(t, t in ['management', 'policymaker', 'monitoring', 'administrator'])"
                topicPermissions:
                  description: "The routing keys that it may use, by topic exchange. They narrow `permissions`: an exchange that is not named here takes\nevery key."
                  items:
                    description: The routing keys that a user may use with one topic exchange.
                    properties:
                      exchange:
                        description: The topic exchange.
                        maxLength: 255
                        minLength: 1
                        pattern: "^[^\\x00\\n\\r]*$"
                        type: string
                      read:
                        default: ""
                        description: The same for the keys that it may bind with.
                        maxLength: 1024
                        type: string
                      virtualHost:
                        default: "/"
                        description: The virtual host.
                        maxLength: 255
                        minLength: 1
                        pattern: "^[^\\x00\\n\\r]*$"
                        type: string
                      write:
                        default: ""
                        description: "A regular expression for the keys that it may publish with; an empty one allows none. `{username}` and `{vhost}` stand\nfor those names."
                        maxLength: 1024
                        type: string
                    required:
                      - exchange
                    type: object
                  maxItems: 64
                  type: array
                  x-kubernetes-list-map-keys:
                    - virtualHost
                    - exchange
                  x-kubernetes-list-type: map
              required:
                - cluster
              type: object
              x-kubernetes-validations:
                - message: "the name of a user cannot be changed; make a second User, and delete this one when nobody uses it any more"
                  rule: "has(self.name) == has(oldSelf.name) && (!has(self.name) || self.name == oldSelf.name)"
            status:
              default:
                observedGeneration: -1
              description: What a user is.
              nullable: true
              properties:
                binding:
                  description: The Secret with all that a client needs to connect as this user.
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
                observedGeneration:
                  description: The generation of the resource that the conditions speak of.
                  format: int64
                  nullable: true
                  type: integer
              type: object
          required:
            - spec
          title: User
          type: object
          x-kubernetes-validations:
            - message: "the name of a User becomes part of the name of its Secret: use at most 200 characters; spec.name may be longer"
              rule: "self.metadata.name.size() <= 200"
      served: true
      storage: true
      subresources:
        status: {}
{{- end }}
