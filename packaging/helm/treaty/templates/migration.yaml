{{- if .Values.store.migrate }}
apiVersion: batch/v1
kind: Job
metadata:
  # A Job cannot be changed, so each upgrade replaces it.
  name: {{ include "treaty.name" . }}-migrate-{{ .Release.Revision }}
  labels:
    {{- include "treaty.labels" . | nindent 4 }}
    app.kubernetes.io/component: migration
spec:
  # The copy is refused until treatyd has stopped.
  backoffLimit: 6
  template:
    metadata:
      labels:
        {{- include "treaty.selector" . | nindent 8 }}
        app.kubernetes.io/component: migration
        {{- include "treaty.podLabels" . | nindent 8 }}
    spec:
      {{- include "treaty.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: migrate
          {{- include "treaty.container" . | nindent 10 }}
          command:
            - /usr/bin/treaty
            - store
            - copy
            - {{ .Values.settings.data_dir | default "/var/lib/treaty/data" | quote }}
            - {{ required "store.migrate needs store.url" .Values.store.url | quote }}
            {{- with .Values.settings.store_password_file | default (include "treaty.settings" . | fromYaml).store_password_file }}
            - --password-file
            - {{ quote . }}
            {{- end }}
          env: {{ .Values.extraEnv | default list | toJson }}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-{{ include "treaty.name" . }}-0}
        {{- include "treaty.volumes" . | nindent 8 }}
{{- end }}
