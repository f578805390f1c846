apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "ferrymq.name" . }}
  namespace: {{ toYaml .Release.Namespace }}
  labels:
    {{- include "ferrymq.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
