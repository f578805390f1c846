---
# Source: ferrymq/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: orders-ferrymq-operator
  namespace: shop
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0

---
# Source: ferrymq/templates/rbac.yaml
# Which zone a machine is in, whether it answers, or is gone with the volumes on it; and whether a namespace goes.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: orders-ferrymq-operator-shop-reader
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [namespaces, persistentvolumes]
    verbs: [get]

---
# Source: ferrymq/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: orders-ferrymq-operator-shop-reader
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: orders-ferrymq-operator-shop-reader
subjects:
  - kind: ServiceAccount
    name: orders-ferrymq-operator
    namespace: shop

---
# Source: ferrymq/templates/rbac.yaml
# What the operator does with MessageQueues, Topics, Users and Backups, and with what it makes for them. Who may read Secrets and
# make pods in a namespace can do there what its administrator can, and in all of them what that of the whole cluster can:
# docs/install.md says why it needs that, and how watchNamespaces bounds it.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: orders-ferrymq-operator
  namespace: shop
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0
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
# Source: ferrymq/templates/rbac.yaml
# What the operator does with MessageQueues, Topics, Users and Backups, and with what it makes for them. Who may read Secrets and
# make pods in a namespace can do there what its administrator can, and in all of them what that of the whole cluster can:
# docs/install.md says why it needs that, and how watchNamespaces bounds it.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: orders-ferrymq-operator
  namespace: "2024"
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0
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
# Source: ferrymq/templates/rbac.yaml
# Which of several operators acts.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: orders-ferrymq-operator-lease
  namespace: shop
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [orders-ferrymq-operator]
    verbs: [get, update]

---
# Source: ferrymq/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: orders-ferrymq-operator
  namespace: shop
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: orders-ferrymq-operator
subjects:
  - kind: ServiceAccount
    name: orders-ferrymq-operator
    namespace: shop

---
# Source: ferrymq/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: orders-ferrymq-operator
  namespace: "2024"
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: orders-ferrymq-operator
subjects:
  - kind: ServiceAccount
    name: orders-ferrymq-operator
    namespace: shop

---
# Source: ferrymq/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: orders-ferrymq-operator-lease
  namespace: shop
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: orders-ferrymq-operator-lease
subjects:
  - kind: ServiceAccount
    name: orders-ferrymq-operator
    namespace: shop

---
# Source: ferrymq/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: orders-ferrymq-operator
  namespace: shop
  labels:
    app.kubernetes.io/name: ferrymq-operator
    app.kubernetes.io/instance: orders
    app.kubernetes.io/component: operator
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: ferrymq-0.1.0
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: ferrymq-operator
      app.kubernetes.io/instance: orders
  template:
    metadata:
      labels:
        app.kubernetes.io/name: ferrymq-operator
        app.kubernetes.io/instance: orders
        app.kubernetes.io/component: operator
        app.kubernetes.io/version: "0.1.0"
        app.kubernetes.io/managed-by: Helm
        helm.sh/chart: ferrymq-0.1.0
    spec:
      serviceAccountName: orders-ferrymq-operator
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: "ghcr.io/ferrymq/ferrymq:0.1.0"
          command: [/ferrymq]
          args: [operator]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: FERRYMQ_LEASE
              value: "orders-ferrymq-operator"
            - name: FERRYMQ_BROKER_IMAGE
              value: "ghcr.io/ferrymq/ferrymq:0.1.0"
            - name: FERRYMQ_BROKER_IMAGE_PULL_POLICY
              value: ""
            - name: FERRYMQ_WATCH_NAMESPACES
              value: "shop,2024"
            - name: FERRYMQ_LOG
              value: "info"
          ports:
            - name: probes
              containerPort: 8080
            - name: metrics
              containerPort: 9419
          startupProbe:
            httpGet:
              path: /livez
              port: probes
            timeoutSeconds: 5
            periodSeconds: 1
            failureThreshold: 60
          livenessProbe:
            httpGet:
              path: /livez
              port: probes
            timeoutSeconds: 5
            periodSeconds: 10
            failureThreshold: 3
          readinessProbe:
            httpGet:
              path: /readyz
              port: probes
            timeoutSeconds: 5
            periodSeconds: 2
          resources:
            limits:
              memory: 256Mi
            requests:
              cpu: 20m
              memory: 48Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]

---
# Source: ferrymq/templates/crds/backups.yaml
# Generated from src/kubernetes/api by `cargo xtask fix`; do not edit.

---
# Source: ferrymq/templates/crds/messagequeues.yaml
# Generated from src/kubernetes/api by `cargo xtask fix`; do not edit.

---
# Source: ferrymq/templates/crds/topics.yaml
# Generated from src/kubernetes/api by `cargo xtask fix`; do not edit.

---
# Source: ferrymq/templates/crds/users.yaml
# Generated from src/kubernetes/api by `cargo xtask fix`; do not edit.
