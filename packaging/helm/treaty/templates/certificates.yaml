{{- /*
A CA, and a certificate for each listener that has no tlsSecret. Services trust the CA, so it is
never replaced. The certificate is issued again if its names change, or its Secret is deleted.
*/}}
{{- if not (and .Values.agents.tlsSecret .Values.http.tlsSecret) }}
{{- $name := include "treaty.name" . }}
{{- $oldCA := lookup "v1" "Secret" .Release.Namespace (printf "%s-ca-key" $name) }}
{{- $old := lookup "v1" "Secret" .Release.Namespace (printf "%s-tls" $name) }}
{{- if and .Release.IsUpgrade (not $oldCA) }}
{{- fail (include "treaty.stepsToNewCA" .) }}
{{- end }}
{{- with .Values.credentials.existingSecret }}
{{- if not (lookup "v1" "Secret" $.Release.Namespace .) }}
{{- fail (printf "the Secret %s is not visible, so create it first. A tool that only renders, such as Argo CD, cannot keep generated certificates: set agents.tlsSecret and http.tlsSecret" .) }}
{{- end }}
{{- end }}
{{- $ca := dict }}
{{- if $oldCA }}
{{- $ca = buildCustomCert (get $oldCA.data "tls.crt") (get $oldCA.data "tls.key") }}
{{- else }}
{{- $ca = genCAWithKey (printf "%s.%s CA" .Release.Name .Release.Namespace | trunc 64) 3650 (genPrivateKey "ecdsa") }}
{{- end }}
{{- $nodes := printf "*.%s-nodes" $name }}
{{- $names := concat (include "treaty.serviceNames" . | splitList " ") .Values.http.names (list "localhost"
      (printf "%s.%s" $nodes .Release.Namespace) (printf "%s.%s.svc" $nodes .Release.Namespace) (printf "*.%s" (include "treaty.domain" .))) }}
{{- /* TLS libraries refuse a wildcard before a single label. */}}
{{- range $i := until (include "treaty.replicas" . | int) }}
{{- $names = append $names (printf "%s-%d.%s-nodes" $name $i $name) }}
{{- end }}
{{- $addresses := list "127.0.0.1" "::1" }}
{{- $hosts := list }}
{{- range $names }}
{{- if regexMatch `^[0-9.]+$|^\[.*\]$` . }}
{{- $addresses = append $addresses (trimAll "[]" .) }}
{{- else }}
{{- $hosts = append $hosts . }}
{{- end }}
{{- end }}
{{- $issued := list $ca.Cert $names | toJson | sha256sum }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-ca-key
  {{- include "treaty.caMetadata" . | nindent 2 }}
data:
  tls.crt: {{ b64enc $ca.Cert }}
  tls.key: {{ b64enc $ca.Key }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-ca
  {{- include "treaty.caMetadata" . | nindent 2 }}
data:
  ca.crt: {{ quote $ca.Cert }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-tls
  labels: {{- include "treaty.labels" . | nindent 4 }}
  annotations:
    checksum/issued: {{ quote $issued }}
data:
  {{- if eq (dig "metadata" "annotations" "checksum/issued" "" $old) $issued }}
  {{- toYaml $old.data | nindent 2 }}
  {{- else }}
  {{- $cert := genSignedCertWithKey $name $addresses $hosts 3650 $ca (genPrivateKey "ecdsa") }}
  ca.crt: {{ b64enc $ca.Cert }}
  tls.crt: {{ b64enc $cert.Cert }}
  tls.key: {{ b64enc $cert.Key }}
  {{- end }}
{{- end }}

{{- /*
An upgrade adopts the CA that kubectl has created from this template. Helm cannot change a field
that kubectl has set, so none of these depends on the version.
*/}}
{{- define "treaty.caMetadata" -}}
labels:
  {{- include "treaty.selector" . | nindent 2 }}
  app.kubernetes.io/component: ca
  app.kubernetes.io/managed-by: {{ .Release.Service }}
annotations:
  helm.sh/resource-policy: keep
  meta.helm.sh/release-name: {{ quote .Release.Name }}
  meta.helm.sh/release-namespace: {{ quote .Release.Namespace }}
{{- end }}

{{- define "treaty.stepsToNewCA" -}}
this release has no generated CA, so its services would not trust the certificate that the upgrade issues. Nothing was changed. Move them first:
1. Create the CA. The running release ignores it.
     helm template {{ .Release.Name }} CHART --namespace {{ .Release.Namespace }} --set image.repository=none | kubectl create --namespace {{ .Release.Namespace }} -l app.kubernetes.io/component=ca -f -
2. Add ca.crt of the ConfigMap {{ include "treaty.name" . }}-ca to these files of every service, proxy, agent and relay, and restart each:
{{- if not .Values.agents.tlsSecret }} TREATY_TLS_CA_FILE{{ end }}
{{- if not .Values.http.tlsSecret }} TREATY_CA_FILE{{ end }}
3. Repeat this upgrade.
"Move to the generated certificate" in docs/operate/containers.md has the details.
{{- end }}
