{{- /* A single node has none: it would either allow every eviction, or block every drain. */}}
{{- if .Values.store.url }}
{{- range $suffix, $component := dict "nodes" "coordinator" "leader" "leader-proxy" }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "treaty.name" $ }}-{{ $suffix }}
  labels: {{- include "treaty.labels" $ | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "treaty.selector" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $component }}
{{- end }}
{{- end }}
