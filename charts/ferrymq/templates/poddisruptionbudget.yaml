{{- /* Of one replica it would either do nothing, or keep its node from being emptied. */}}
{{- if and (.Values.podDisruptionBudget | default dict).enabled (gt (int .Values.replicas) 1) }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "ferrymq.name" . }}
  namespace: {{ toYaml .Release.Namespace }}
  labels:
    {{- include "ferrymq.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # One that does not get ready keeps no node from being emptied.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "ferrymq.selector" . | nindent 6 }}
{{- end }}
