{{/* The chart's settings for treatyd, as YAML. Kubernetes expands $(POD_NAME). */}}
{{- define "treaty.settings" -}}
{{- $pod := printf "$(POD_NAME).%s" (include "treaty.domain" .) }}
{{- $names := list (include "treaty.serviceNames" .) $pod }}
{{- $all := ternary "0.0.0.0" "[::]" (not .Values.ipv6) }}
# A subdirectory, because treatyd's user does not own the volume's root.
data_dir: /var/lib/treaty/data
coordinator: {{ .Values.coordinator | default (printf "%s.%s:7090" .Release.Name .Release.Namespace) | quote }}
admin_password_file: /run/treaty/credentials/admin-password
credentials_dir: /run/treaty/credentials
agents_listen: tls://{{ $all }}:7090
agents_auth: required
http_listen: "{{ $all }}:7091"
http_names: {{ concat $names .Values.http.names | join " " | quote }}
agents_tls_cert: /run/treaty/agents-tls/tls.crt
agents_tls_key: /run/treaty/agents-tls/tls.key
{{- if .Values.agents.clientCASecret }}
agents_tls_client_ca: /run/treaty/agents-ca/ca.crt
{{- end }}
http_tls_cert: /run/treaty/http-tls/tls.crt
http_tls_key: /run/treaty/http-tls/tls.key
{{- if not .Values.http.tlsSecret }}
# Not a setting: TREATY_CA_FILE, for `treaty` in the pod.
ca_file: /run/treaty/http-tls/ca.crt
{{- end }}
{{- if .Values.store.url }}
store: {{ .Values.store.url | quote }}
node: $(POD_NAME)
advertise_agents: tls://{{ $pod }}:7090
advertise_http: https://{{ $pod }}:7091
{{- end }}
{{- if .Values.store.passwordSecret }}
{{- $_ := required "store.passwordSecret needs store.url" .Values.store.url }}
store_password_file: /run/treaty/store/{{ .Values.store.passwordKey | default "password" }}
{{- end }}
{{- end }}

{{/* Those and the user's settings, as variables. Helm reads yes as true, and integers as floats. */}}
{{- define "treaty.env" -}}
{{- $settings := include "treaty.settings" . | fromYaml }}
{{- range $name, $value := .Values.settings }}
{{- $_ := set $settings $name $value }}
{{- end -}}
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
{{- range .Values.extraEnv }}
{{- if hasPrefix "TREATY_" .name }}
{{- $_ := unset $settings (trimPrefix "TREATY_" .name | lower) }}
{{- end }}
- {{ toJson . }}
{{- end }}
{{- range $name, $value := $settings }}
- name: TREATY_{{ upper $name }}
  {{- if kindIs "bool" $value }}
  value: {{ ternary "yes" "no" $value | quote }}
  {{- else if kindIs "float64" $value }}
  value: {{ int64 $value | quote }}
  {{- else }}
  value: {{ quote $value }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The Secrets to mount, by their directory under /run/treaty, as YAML. */}}
{{- define "treaty.secrets" -}}
credentials: {{ include "treaty.credentials" . | quote }}
{{- range $directory, $secret := dict "store" .Values.store.passwordSecret "agents-tls" (include "treaty.agentsTLS" .) "agents-ca" .Values.agents.clientCASecret "http-tls" (include "treaty.httpTLS" .) }}
{{- if $secret }}
{{ $directory }}: {{ quote $secret }}
{{- end }}
{{- end }}
{{- range .Values.secrets }}
secrets/{{ . }}: {{ quote . }}
{{- end }}
{{- end }}
