{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "treaty.name" . }}
  labels: {{- merge (include "treaty.labels" . | fromYaml) .Values.podMonitor.labels | toYaml | nindent 4 }}
spec:
  # Gives job="treaty", which the supplied alert rules expect.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "treaty.selector" . | nindent 6 }}
      app.kubernetes.io/component: coordinator
  podMetricsEndpoints:
    - port: http
      path: /metrics
      scheme: https
      interval: {{ .Values.podMonitor.interval }}
      authorization:
        credentials: {name: {{ include "treaty.credentials" . | quote }}, key: {{ include "treaty.metricsToken" . | quote }}}
      tlsConfig:
        serverName: {{ include "treaty.name" . }}.{{ .Release.Namespace }}.svc
        ca:
          secret: {name: {{ include "treaty.httpTLS" . | quote }}, key: ca.crt}
{{- end }}
