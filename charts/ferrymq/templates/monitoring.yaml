{{- $name := include "ferrymq.name" . }}
{{- $monitoring := .Values.monitoring | default dict }}
{{- $monitors := $monitoring.podMonitors | default dict }}
{{- if $monitors.enabled }}
# The brokers of all clusters that the operator looks after.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}-brokers
  namespace: {{ toYaml .Release.Namespace }}
  labels:
    {{- include "ferrymq.monitoringLabels" (list . $monitoring.labels) | nindent 4 }}
spec:
  namespaceSelector:
    {{- if .Values.watchNamespaces }}
    matchNames: [{{ range $index, $it := .Values.watchNamespaces }}{{ if $index }}, {{ end }}{{ toYaml $it }}{{ end }}]
    {{- else }}
    any: true
    {{- end }}
  selector:
    matchLabels:
      app.kubernetes.io/name: ferrymq
      app.kubernetes.io/managed-by: ferrymq
  podMetricsEndpoints:
    {{- $paths := list "/metrics" }}
    {{- if $monitors.perObject }}
    {{- $paths = append $paths "/metrics/per-object" }}
    {{- end }}
    {{- range $paths }}
    - port: metrics
      path: {{ . }}
      {{- with $monitors.interval }}
      interval: {{ . }}
      {{- end }}
      relabelings:
        - sourceLabels: [__meta_kubernetes_pod_label_ferrymq_io_cluster]
          targetLabel: messagequeue
    {{- end }}
---
# The operator itself. What it says of clusters keeps their namespaces.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  namespace: {{ toYaml .Release.Namespace }}
  labels:
    {{- include "ferrymq.monitoringLabels" (list . $monitoring.labels) | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "ferrymq.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      path: /metrics
      honorLabels: true
      {{- with $monitors.interval }}
      interval: {{ . }}
      {{- end }}
---
{{- end }}
{{- $rule := $monitoring.prometheusRule | default dict }}
{{- if $rule.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  namespace: {{ toYaml .Release.Namespace }}
  labels:
    {{- include "ferrymq.monitoringLabels" (list . $monitoring.labels) | nindent 4 }}
spec:
  {{- .Files.Get "files/rules.yaml" | replace "RUNBOOK#" (printf "%s#" $rule.runbookUrl) | fromYaml | toYaml | nindent 2 }}
---
{{- end }}
{{- $dashboard := $monitoring.dashboard | default dict }}
{{- if $dashboard.enabled }}
# Found by the sidecar of Grafana's chart, by its label.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  namespace: {{ toYaml .Release.Namespace }}
  labels:
    {{- include "ferrymq.labels" . | nindent 4 }}
    {{- range $key, $value := $dashboard.labels }}
    {{ toYaml $key }}: {{ $value | quote }}
    {{- end }}
  {{- with $dashboard.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  ferrymq.json: |-
    {{- .Files.Get "files/dashboard.json" | trim | nindent 4 }}
{{- end }}
