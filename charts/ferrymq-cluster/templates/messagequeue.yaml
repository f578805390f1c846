{{- $cluster := .Values.cluster }}
{{- $replicas := include "ferrymq-cluster.replicas" . | int }}
{{- if and (gt $replicas 0) (gt ($cluster.mirrors | default 1 | int) $replicas) }}
{{- fail (printf "cluster.mirrors is %d, but cluster.replicas is %d, and each mirror needs a broker of its own: raise cluster.replicas or lower cluster.mirrors" (int $cluster.mirrors) $replicas) }}
{{- end }}
{{- range $cluster.listeners }}
{{- if has (int .port) (list 7400 7500 9419) }}
{{- fail (printf "cluster.listeners: the brokers use port %d themselves, for links, admin API and metrics; give the listener '%s' another one" (int .port) .name) }}
{{- end }}
{{- if and .tls (not (and $cluster.tls (ne ($cluster.tls.mode | default "Generated") "Disabled"))) }}
{{- fail (printf "cluster.listeners: the listener '%s' has tls: true, and cluster.tls does not say where its certificate comes from: set cluster.tls.mode to Generated, Secret or CertManager" .name) }}
{{- end }}
{{- end }}
apiVersion: ferrymq.io/v1alpha1
kind: MessageQueue
metadata:
  name: {{ include "ferrymq-cluster.name" . | quote }}
  {{- include "ferrymq-cluster.metadata" . | nindent 2 }}
spec:
  {{- if not (kindIs "invalid" $cluster.replicas) }}
  replicas: {{ $cluster.replicas }}
  {{- end }}
  {{- with $cluster.mirrors }}
  mirrors: {{ . }}
  {{- end }}
  storage:
    size: {{ include "ferrymq-cluster.bytes" (list "cluster.storage.size" $cluster.storage.size) }}
    {{- with ($cluster.storage.autoGrow | default dict).limit }}
    autoGrow:
      limit: {{ include "ferrymq-cluster.bytes" (list "cluster.storage.autoGrow.limit" .) }}
    {{- end }}
    {{- with $cluster.storage.storageClassName }}
    storageClassName: {{ ternary "" . (eq . "-") | quote }}
    {{- end }}
    {{- with $cluster.storage.reclaimPolicy }}
    reclaimPolicy: {{ . }}
    {{- end }}
  {{- with $cluster.image }}
  image: {{ . | quote }}
  {{- end }}
  {{- with $cluster.imagePullPolicy }}
  imagePullPolicy: {{ . }}
  {{- end }}
  {{- with $cluster.imagePullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $cluster.resources }}
  resources:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $cluster.listeners }}
  listeners:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $cluster.networkPolicy }}
  networkPolicy:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $cluster.tls }}
  tls:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with ($cluster.topologySpread | default dict).key }}
  topologySpread:
    key: {{ . | quote }}
  {{- end }}
  {{- $template := dict }}
  {{- range $key, $value := $cluster.podTemplate }}
  {{- if $value }}
  {{- $_ := set $template $key $value }}
  {{- end }}
  {{- end }}
  {{- with $template }}
  podTemplate:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- $upgrade := dict }}
  {{- range $key, $value := $cluster.upgrade }}
  {{- if $value }}
  {{- $_ := set $upgrade $key $value }}
  {{- end }}
  {{- end }}
  {{- with $upgrade }}
  upgrade:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $cluster.backup }}
  backup:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $cluster.restoreFrom }}
  restoreFrom:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with ($cluster.config | default dict).memoryHighWater }}
  config:
    memoryHighWater: {{ include "ferrymq-cluster.bytes" (list "cluster.config.memoryHighWater" .) }}
  {{- end }}
  {{- with $cluster.virtualHosts }}
  virtualHosts:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $cluster.paused }}
  paused: {{ . }}
  {{- end }}
