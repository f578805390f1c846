# Generated from src/kubernetes/api by `cargo xtask fix`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: "Prune=false,Delete=false"
    helm.sh/resource-policy: keep
    kustomize.toolkit.fluxcd.io/prune: disabled
  name: backups.ferrymq.io
spec:
  group: ferrymq.io
  names:
    categories:
      - messaging
    kind: Backup
    plural: backups
    shortNames:
      - mqb
    singular: backup
  scope: Namespaced
  versions:
    - additionalPrinterColumns:
        - jsonPath: ".spec.cluster"
          name: Cluster
          type: string
        - jsonPath: ".status.conditions[?(@.type==\"Complete\")].status"
          name: Complete
          type: string
        - jsonPath: ".status.progress"
          name: Shards
          type: string
        - jsonPath: ".status.bytes"
          name: Bytes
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
          description: A backup of a cluster of message brokers.
          properties:
            spec:
              description: "What is to be backed up. A backup is made once: of a resource that is there already, only what becomes of it can be\nchanged."
              properties:
                cluster:
                  description: "The `MessageQueue` of the same namespace that is backed up. Its `spec.backup` says where."
                  maxLength: 253
                  type: string
                  x-kubernetes-validations:
                    - message: cluster is the name of a MessageQueue in the same namespace, and must not be empty
                      rule: "self.size() > 0"
                    - message: "cluster cannot be changed; make a second Backup of the other cluster"
                      rule: "self == oldSelf"
                deletionPolicy:
                  default: Retain
                  description: "What becomes of what is in the archive when this resource is deleted. It always stays where the cluster or the\nnamespace is deleted, or the cluster is archived no more."
                  enum:
                    - Retain
                    - Delete
                  type: string
              required:
                - cluster
              type: object
            status:
              default:
                observedGeneration: -1
              description: What a backup is.
              nullable: true
              properties:
                archive:
                  description: "A fingerprint of the cluster that it was made of and of the destination that it is at. It counts for `BackupHealthy` and\n`status.backup` of its `MessageQueue` as long as both are the same; also where there is no fingerprint."
                  nullable: true
                  type: string
                bytes:
                  description: Bytes of it, before they are compressed. The log that was archived before belongs to it, and is not counted.
                  format: int64
                  nullable: true
                  type: integer
                completionTime:
                  description: When it was complete. It has the cluster as of the seconds before this, and nothing that was confirmed later.
                  format: date-time
                  nullable: true
                  type: string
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
                folder:
                  description: "The folder of the cluster in the archive: what `restoreFrom.cluster` may say."
                  nullable: true
                  type: string
                observedGeneration:
                  description: The generation of the resource that the conditions speak of.
                  format: int64
                  nullable: true
                  type: integer
                progress:
                  description: "Shards that are in the archive, of all: `3/13`."
                  nullable: true
                  type: string
                startTime:
                  description: When it was begun.
                  format: date-time
                  nullable: true
                  type: string
                verification:
                  description: When it was restored to see whether it can be.
                  nullable: true
                  properties:
                    request:
                      description: "The annotation `ferrymq.io/verify` that asked for it."
                      type: string
                    time:
                      description: "When it ended; none where it did not yet."
                      format: date-time
                      nullable: true
                      type: string
                  required:
                    - request
                  type: object
              type: object
          required:
            - spec
          title: Backup
          type: object
          x-kubernetes-validations:
            - message: "the name of a Backup becomes part of the names of objects in the archive: use at most 200 characters"
              rule: "self.metadata.name.size() <= 200"
      served: true
      storage: true
      subresources:
        status: {}
