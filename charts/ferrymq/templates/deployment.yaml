{{- $name := include "ferrymq.name" . }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ toYaml .Release.Namespace }}
  labels:
    {{- include "ferrymq.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "ferrymq.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "ferrymq.podLabels" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ $name }}
      enableServiceLinks: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: {{ include "ferrymq.image" . | quote }}
          {{- with .Values.image.pullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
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
              value: {{ $name | quote }}
            - name: FERRYMQ_BROKER_IMAGE
              value: {{ include "ferrymq.image" . | quote }}
            - name: FERRYMQ_BROKER_IMAGE_PULL_POLICY
              value: {{ .Values.image.pullPolicy | quote }}
            - name: FERRYMQ_WATCH_NAMESPACES
              value: {{ join "," .Values.watchNamespaces | quote }}
            - name: FERRYMQ_LOG
              value: {{ .Values.logLevel | quote }}
            {{- $own := list "POD_NAME" "POD_NAMESPACE" "FERRYMQ_LEASE" "FERRYMQ_BROKER_IMAGE" "FERRYMQ_BROKER_IMAGE_PULL_POLICY" "FERRYMQ_WATCH_NAMESPACES" "FERRYMQ_LOG" }}
            {{- range .Values.extraEnv }}
            {{- if has .name $own }}
            {{- fail (printf "extraEnv: the chart sets %s itself, from image, watchNamespaces, logLevel and what Kubernetes says; take it out" .name) }}
            {{- end }}
            {{- list . | toYaml | nindent 12 }}
            {{- end }}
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
          {{- with .Values.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- range . }}
        {{- $selector := .labelSelector | default (dict "matchLabels" (include "ferrymq.selector" $ | fromYaml)) }}
        {{- list (set (deepCopy .) "labelSelector" $selector) | toYaml | nindent 8 }}
        {{- end }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ toYaml . }}
      {{- end }}
