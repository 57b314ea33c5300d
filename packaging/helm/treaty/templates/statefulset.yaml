apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "treaty.name" . }}
  labels: {{- include "treaty.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "treaty.name" . }}-nodes
  replicas: {{ if .Values.store.migrate }}0{{ else }}{{ include "treaty.replicas" . }}{{ end }}
  # A pod that cannot start must not keep the others from starting.
  podManagementPolicy: Parallel
  # Time for the leader to learn of a restarted standby, before the next pod stops.
  minReadySeconds: 5
  selector:
    matchLabels:
      {{- include "treaty.selector" . | nindent 6 }}
      app.kubernetes.io/component: coordinator
  template:
    metadata:
      labels:
        {{- include "treaty.labels" . | nindent 8 }}
        app.kubernetes.io/component: coordinator
        {{- include "treaty.podLabels" . | nindent 8 }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "treaty.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 30
      affinity:
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else }}
        {{- include "treaty.spread" (dict "root" . "component" "coordinator") | nindent 8 }}
        {{- end }}
      containers:
        - name: treatyd
          {{- include "treaty.container" . | nindent 10 }}
          env: {{- include "treaty.env" . | nindent 12 }}
          ports:
            - {name: agents, containerPort: 7090}
            - {name: http, containerPort: 7091}
          # Recovering a large local store can take minutes.
          startupProbe:
            httpGet: {path: /healthz, port: http, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /healthz, port: http, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: "/readyz?standby=1", port: http, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
      volumes: {{- include "treaty.volumes" . | nindent 8 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.persistence.size }}}
