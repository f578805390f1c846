{{- $name := include "ferrymq.name" . }}
{{- $everywhere := not .Values.watchNamespaces }}
{{- range $namespace := .Values.watchNamespaces | default (list "") }}
# What the operator does with MessageQueues, Topics, Users and Backups, and with what it makes for them. Who may read Secrets and
# make pods in a namespace can do there what its administrator can, and in all of them what that of the whole cluster can:
# docs/install.md says why it needs that, and how watchNamespaces bounds it.
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $everywhere | ternary "ClusterRole" "Role" }}
metadata:
  name: {{ $name }}
  {{- with $namespace }}
  namespace: {{ toYaml . }}
  {{- end }}
  labels:
    {{- include "ferrymq.labels" $ | nindent 4 }}
rules:
  - apiGroups: [ferrymq.io]
    resources: [messagequeues, topics, users]
    # patch: their finalizers.
    verbs: [get, list, watch, patch]
  - apiGroups: [ferrymq.io]
    # create, delete: those of a schedule. patch: their finalizers.
    resources: [backups]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [ferrymq.io]
    # patch: of those that this version cannot read as a whole.
    resources: [messagequeues/status, topics/status, users/status, backups/status]
    verbs: [update, patch]
  # Where an owner cannot be deleted before what it owns, only who may change its finalizers may say so.
  - apiGroups: [ferrymq.io]
    resources: [messagequeues/finalizers]
    verbs: [update]
  - apiGroups: [apps]
    # delete: one is made anew, around its pods, for volumes of another size; and it goes before volumes that go.
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch]
  - apiGroups: [networking.k8s.io]
    # delete: where a spec does not ask for it any more.
    resources: [networkpolicies]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    # delete: of a listener that is not exposed any more.
    resources: [services]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [configmaps, secrets, serviceaccounts]
    verbs: [get, list, watch, create, patch]
  # What cert-manager is asked for, where a MessageQueue says so.
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [get, create, patch]
  - apiGroups: [""]
    resources: [pods]
    # delete: of brokers that are to come back elsewhere, or with another volume. create: one that restores a backup to see
    # whether it can be. patch: their owners, while their StatefulSet is made anew.
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    # A broker is restarted so, one at a time, and where a machine is drained as well.
    resources: [pods/eviction]
    verbs: [create]
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
  - apiGroups: [""]
    # Those of brokers that were emptied and are none of their cluster any more are marked, and deleted; so are those that
    # went with their machine, and those that go with their MessageQueue.
    resources: [persistentvolumeclaims]
    verbs: [get, list, watch, patch, delete]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $everywhere | ternary "ClusterRoleBinding" "RoleBinding" }}
metadata:
  name: {{ $name }}
  {{- with $namespace }}
  namespace: {{ toYaml . }}
  {{- end }}
  labels:
    {{- include "ferrymq.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ $everywhere | ternary "ClusterRole" "Role" }}
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ toYaml $.Release.Namespace }}
---
{{- end }}
# Which zone a machine is in, whether it answers, or is gone with the volumes on it; and whether a namespace goes.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-{{ .Release.Namespace }}-reader
  labels:
    {{- include "ferrymq.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [namespaces, persistentvolumes]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}-{{ .Release.Namespace }}-reader
  labels:
    {{- include "ferrymq.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}-{{ .Release.Namespace }}-reader
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ toYaml .Release.Namespace }}
---
# Which of several operators acts.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-lease
  namespace: {{ toYaml .Release.Namespace }}
  labels:
    {{- include "ferrymq.labels" . | nindent 4 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ $name }}]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-lease
  namespace: {{ toYaml .Release.Namespace }}
  labels:
    {{- include "ferrymq.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-lease
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ toYaml .Release.Namespace }}
