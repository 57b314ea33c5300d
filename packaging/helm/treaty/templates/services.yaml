# Gives each pod a name. Agents connect to the pods directly, and find the leader themselves.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "treaty.name" . }}-nodes
  labels: {{- include "treaty.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "treaty.selector" . | nindent 4 }}
    app.kubernetes.io/component: coordinator
  ports:
    - {name: agents, port: 7090, targetPort: agents}
    - {name: http, port: 7091, targetPort: http, appProtocol: https}
---
# The leader's HTTP API and console.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "treaty.name" . }}
  labels: {{- include "treaty.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "treaty.selector" . | nindent 4 }}
    app.kubernetes.io/component: {{ if .Values.store.url }}leader-proxy{{ else }}coordinator{{ end }}
  ports:
    - {name: http, port: 7091, targetPort: http, appProtocol: https}
