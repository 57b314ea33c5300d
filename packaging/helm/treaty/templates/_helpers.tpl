{{/* Short enough for the suffixes that the chart and a StatefulSet add. */}}
{{- define "treaty.name" -}}
{{- $name := ternary .Release.Name (printf "%s-treaty" .Release.Name) (contains "treaty" .Release.Name) -}}
{{- $name | trunc 50 | trimSuffix "-" -}}
{{- end }}

{{- define "treaty.selector" -}}
app.kubernetes.io/name: treaty
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "treaty.labels" -}}
{{ include "treaty.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "treaty.credentials" -}}
{{ .Values.credentials.existingSecret | default (printf "%s-credentials" (include "treaty.name" .)) }}
{{- end }}

{{/* The domain in which each pod has its name. */}}
{{- define "treaty.domain" -}}
{{ include "treaty.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The names of the Service for HTTP, with spaces. */}}
{{- define "treaty.serviceNames" -}}
{{- $service := printf "%s.%s" (include "treaty.name" .) .Release.Namespace -}}
{{ include "treaty.name" . }} {{ $service }} {{ $service }}.svc {{ $service }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The Secret with the certificate of each listener. */}}
{{- define "treaty.agentsTLS" -}}
{{ .Values.agents.tlsSecret | default (printf "%s-tls" (include "treaty.name" .)) }}
{{- end }}

{{- define "treaty.httpTLS" -}}
{{ .Values.http.tlsSecret | default (printf "%s-tls" (include "treaty.name" .)) }}
{{- end }}

{{/* The key of Prometheus's token in the credentials. With a wrong key, scraping would stop in silence. */}}
{{- define "treaty.metricsToken" -}}
{{- $key := .Values.podMonitor.tokenKey | default "prometheus.metrics.token" -}}
{{- with lookup "v1" "Secret" .Release.Namespace (include "treaty.credentials" .) -}}
{{- if not (hasKey (.data | default dict) $key) -}}
{{- fail (printf "the Secret %s has no %s: add a token of scope metrics under that key, or set podMonitor.tokenKey" .metadata.name $key) -}}
{{- end -}}
{{- end -}}
{{ $key }}
{{- end }}

{{- define "treaty.replicas" -}}
{{ if .Values.store.url }}{{ .Values.group.replicas }}{{ else }}1{{ end }}
{{- end }}

{{/* The address to give to agents: every node. */}}
{{- define "treaty.agentsAddress" -}}
{{- range $i := until (include "treaty.replicas" . | int) -}}
{{ if $i }},{{ end }}tls://{{ include "treaty.name" $ }}-{{ $i }}.{{ include "treaty.domain" $ }}:7090
{{- end -}}
{{- end }}

{{/* 32 random bytes in base64url without padding. */}}
{{- define "treaty.random" -}}
{{ randBytes 32 | replace "+" "-" | replace "/" "_" | trimSuffix "=" }}
{{- end }}

{{/* Anti-affinity among the pods of .component; .root is the chart's context. */}}
{{- define "treaty.spread" -}}
podAntiAffinity:
  preferredDuringSchedulingIgnoredDuringExecution:
    - weight: 100
      podAffinityTerm:
        topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels:
            {{- include "treaty.selector" .root | nindent 12 }}
            app.kubernetes.io/component: {{ .component }}
{{- end }}

{{/* What all pods have in common. */}}
{{- define "treaty.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- with include "treaty.serviceAccount" . }}
serviceAccountName: {{ quote . }}
{{- end }}
securityContext:
  runAsNonRoot: true
  {{- if ne (toString .Values.userId) "auto" }}
  {{- $id := .Values.userId | default 65532 | int64 }}
  runAsUser: {{ $id }}
  runAsGroup: {{ $id }}
  fsGroup: {{ $id }}
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
{{- range $name, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $name }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- define "treaty.confined" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "treaty.serviceAccount" -}}
{{- with .Values.serviceAccount }}{{ if .name }}{{ .name }}{{ else if .create }}{{ include "treaty.name" $ }}{{ end }}{{ end }}
{{- end }}

{{- define "treaty.podLabels" -}}
{{- range $name, $value := .Values.podLabels }}
{{- if or (hasKey (include "treaty.labels" $ | fromYaml) $name) (eq $name "app.kubernetes.io/component") }}
{{- fail (printf "podLabels: the chart sets %s itself" $name) }}
{{- end }}
{{ quote $name }}: {{ quote $value }}
{{- end }}
{{- end }}

{{/* What the containers of treatyd and of the migration have in common. */}}
{{- define "treaty.container" -}}
image: {{ required "set image.repository to where you pushed Treaty's image" .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{ include "treaty.confined" . }}
resources: {{ toJson .Values.resources }}
volumeMounts:
  - {name: data, mountPath: /var/lib/treaty}
  - {name: tmp, mountPath: /tmp}
  {{- range $i, $directory := include "treaty.secrets" . | fromYaml | keys | sortAlpha }}
  - {name: secret-{{ $i }}, mountPath: /run/treaty/{{ $directory }}, readOnly: true}
  {{- end }}
  {{- range .Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{/* Their volumes, except "data". */}}
{{- define "treaty.volumes" -}}
{{- $secrets := include "treaty.secrets" . | fromYaml -}}
- {name: tmp, emptyDir: {}}
{{- range $i, $directory := keys $secrets | sortAlpha }}
- name: secret-{{ $i }}
  secret: {secretName: {{ get $secrets $directory | quote }}, defaultMode: 288} # 0440
{{- end }}
{{- range .Values.extraVolumes }}
- {{ toJson . }}
{{- end }}
{{- end }}
