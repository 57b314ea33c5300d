{{- if not .Values.credentials.existingSecret }}
{{- $name := include "treaty.credentials" . }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "treaty.labels" . | nindent 4 }}
  annotations:
    # The store outlives the release, and accepts only these credentials.
    helm.sh/resource-policy: keep
data:
  {{- with lookup "v1" "Secret" .Release.Namespace $name }}
  {{- toYaml .data | nindent 2 }}
  {{- else }}
  admin-password: {{ include "treaty.random" . | b64enc }}
  prometheus.metrics.token: {{ printf "tty_%s" (include "treaty.random" .) | b64enc }}
  {{- range .Values.credentials.applications }}
  {{ . }}.key: {{ printf "application = %s\nkey_id = first\nsecret = %s\n" . (include "treaty.random" $) | b64enc }}
  {{- end }}
  {{- end }}
{{- end }}
