{{- /*
Standbys must be ready, or a rolling update would stall; so a Service cannot find the leader
by readiness. A standby redirects to the leader's pod, but a browser cannot reach that name,
and many clients drop their token on a redirect. HAProxy finds the leader by /readyz.
*/}}
{{- define "treaty.haproxy" -}}
global
{{- /* HAProxy has no .if before 2.4. */}}
{{- if regexMatch `:(1[.]|2[.][0-3]\b)` .Values.group.proxy.image }}
  maxconn 4096
{{- else }}
  # About 12,000 clients: above treatyd's default limit, because further ones wait in silence.
  # With such a maxconn, HAProxy would not start under a lower limit on open files.
.if version_atleast(2.6)
  fd-hard-limit 24100
.else
  maxconn 4096
.endif
{{- end }}

resolvers cluster
  parse-resolv-conf

defaults
  mode tcp
  timeout connect 2s
  timeout check 3s
  timeout client 1h
  timeout server 1h
  retries 3
  option redispatch

listen leader
  bind {{ if .Values.ipv6 }}:::7091 v4v6{{ else }}:7091{{ end }}
  option httpchk GET /readyz
  default-server check inter 2s fastinter 500ms downinter 500ms rise 1 fall 2 resolvers cluster init-addr none resolve-opts allow-dup-ip
  {{- range $i := until (int .Values.group.replicas) }}
  server node-{{ $i }} {{ include "treaty.name" $ }}-{{ $i }}.{{ include "treaty.domain" $ }}:7091 check-ssl verify none
  {{- end }}

frontend health
  mode http
  bind {{ if .Values.ipv6 }}:::7092 v4v6{{ else }}:7092{{ end }}
  monitor-uri /healthz
{{- end }}
{{- if .Values.store.url }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "treaty.name" . }}-leader
  labels: {{- include "treaty.labels" . | nindent 4 }}
data:
  haproxy.cfg: |
    {{- include "treaty.haproxy" . | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "treaty.name" . }}-leader
  labels: {{- include "treaty.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.group.proxy.replicas }}
  selector:
    matchLabels:
      {{- include "treaty.selector" . | nindent 6 }}
      app.kubernetes.io/component: leader-proxy
  template:
    metadata:
      labels:
        {{- include "treaty.selector" . | nindent 8 }}
        app.kubernetes.io/component: leader-proxy
        {{- include "treaty.podLabels" . | nindent 8 }}
      annotations:
        checksum/config: {{ include "treaty.haproxy" . | sha256sum | quote }}
    spec:
      {{- include "treaty.pod" . | nindent 6 }}
      affinity: {{- include "treaty.spread" (dict "root" . "component" "leader-proxy") | nindent 8 }}
      containers:
        - name: haproxy
          image: {{ .Values.group.proxy.image }}
          command: [haproxy, -db, -f, /run/treaty/haproxy/haproxy.cfg]
          {{- include "treaty.confined" . | nindent 10 }}
          ports:
            - {name: http, containerPort: 7091}
            - {name: health, containerPort: 7092}
          readinessProbe:
            httpGet: {path: /healthz, port: health, scheme: HTTP}
            periodSeconds: 2
            timeoutSeconds: 2
          resources: {{ toJson .Values.group.proxy.resources }}
          volumeMounts:
            - {name: config, mountPath: /run/treaty/haproxy, readOnly: true}
      volumes:
        - name: config
          configMap: {name: {{ include "treaty.name" . }}-leader}
{{- end }}
