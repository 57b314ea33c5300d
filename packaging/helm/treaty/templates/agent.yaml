{{- /* `helm upgrade --reuse-values` from an older chart has no phaseTwo. */}}
{{- $agent := .Values.phaseTwo | default dict }}
{{- if $agent.databases }}
{{- $name := printf "%s-agent" (include "treaty.name" .) }}
{{- $application := $agent.application | default "treaty-agent" }}
{{- if not (or $agent.keySecret .Values.credentials.existingSecret (has $application .Values.credentials.applications)) }}
{{- fail (printf "phaseTwo needs a key: add %s to credentials.applications, or set phaseTwo.keySecret" $application) }}
{{- end }}
{{- $env := dict "DATABASE" (join " " $agent.databases) "COORDINATOR" (include "treaty.agentsAddress" .) "APPLICATION" $application
                 "KEY_FILE" "/run/treaty/key/key" "METRICS_LISTEN" ":7093" }}
{{- $secrets := dict }}
{{- with $agent.passwordSecret }}
{{- $_ := set $env "PASSWORD_FILE" "/run/treaty/database/password" }}
{{- $_ := set $secrets "database" . }}
{{- end }}
{{- with $agent.tlsSecret }}
{{- $_ := set $env "COORDINATOR_CA_FILE" "/run/treaty/tls/ca.crt" }}
{{- $_ := set $secrets "tls" . }}
{{- end }}
{{- if not .Values.agents.tlsSecret }}
{{- $_ := set $env "COORDINATOR_CA_FILE" "/run/treaty/ca/ca.crt" }}
{{- end }}
{{- if .Values.agents.clientCASecret }}
{{- $_ := required "agents.clientCASecret needs phaseTwo.tlsSecret" $agent.tlsSecret }}
{{- $_ := set $env "COORDINATOR_CERT_FILE" "/run/treaty/tls/tls.crt" }}
{{- $_ := set $env "COORDINATOR_KEY_FILE" "/run/treaty/tls/tls.key" }}
{{- end }}
{{- range $agent.secrets }}
{{- $_ := set $secrets (printf "secrets/%s" .) . }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "treaty.labels" . | nindent 4 }}
spec:
  replicas: {{ $agent.replicas | default 2 }}
  selector:
    matchLabels:
      {{- include "treaty.selector" . | nindent 6 }}
      app.kubernetes.io/component: agent
  template:
    metadata:
      labels:
        {{- include "treaty.selector" . | nindent 8 }}
        app.kubernetes.io/component: agent
        {{- include "treaty.podLabels" . | nindent 8 }}
    spec:
      {{- include "treaty.pod" . | nindent 6 }}
      affinity: {{- include "treaty.spread" (dict "root" . "component" "agent") | nindent 8 }}
      containers:
        - name: agent
          image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/sbin/treaty-proxy, --agent]
          {{- include "treaty.confined" . | nindent 10 }}
          env:
            {{- range $setting, $value := $env }}
            - {name: TREATY_PROXY_{{ $setting }}, value: {{ quote $value }}}
            {{- end }}
          ports:
            - {name: metrics, containerPort: 7093}
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 1
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            timeoutSeconds: 5
          readinessProbe: # an update keeps an old pod until a new one can run phase two
            httpGet: {path: /readyz, port: metrics}
            timeoutSeconds: 5
          resources: {{ toJson ($agent.resources | default dict) }}
          volumeMounts:
            - {name: key, mountPath: /run/treaty/key, readOnly: true}
            {{- if not .Values.agents.tlsSecret }}
            - {name: ca, mountPath: /run/treaty/ca, readOnly: true}
            {{- end }}
            {{- range $i, $directory := keys $secrets | sortAlpha }}
            - {name: secret-{{ $i }}, mountPath: /run/treaty/{{ $directory }}, readOnly: true}
            {{- end }}
      volumes:
        - name: key
          secret:
            secretName: {{ $agent.keySecret | default (include "treaty.credentials" .) | quote }}
            items: [{key: {{ printf "%s.key" $application | quote }}, path: key}]
            defaultMode: 288 # 0440
        {{- if not .Values.agents.tlsSecret }}
        - name: ca
          configMap: {name: {{ include "treaty.name" . }}-ca}
        {{- end }}
        {{- range $i, $directory := keys $secrets | sortAlpha }}
        - name: secret-{{ $i }}
          secret: {secretName: {{ get $secrets $directory | quote }}, defaultMode: 288}
        {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "treaty.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "treaty.selector" . | nindent 6 }}
      app.kubernetes.io/component: agent
{{- if .Values.podMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels: {{- merge (include "treaty.labels" . | fromYaml) .Values.podMonitor.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "treaty.selector" . | nindent 6 }}
      app.kubernetes.io/component: agent
  podMetricsEndpoints:
    - {port: metrics, path: /metrics, interval: {{ .Values.podMonitor.interval }}}
{{- end }}
{{- end }}
