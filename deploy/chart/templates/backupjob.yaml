{{- $name := include "onced.name" . -}}
{{- $upload := .Values.backups.upload -}}
{{- if $upload.enabled -}}
# The uploader starts only after a whole backup is saved, and never sees a node's key.
apiVersion: batch/v1
kind: CronJob
metadata: {name: {{ $name }}-backup, labels: {app: {{ quote $name }}}}
spec:
  schedule: {{ quote $upload.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: 3600 # an upload that hangs must not block the later ones
      template:
        metadata: {labels: {app: {{ $name }}-backup}}
        spec:
          {{- include "onced.pod" . | nindent 10 }}
          {{- with $upload.serviceAccountName }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          restartPolicy: Never
          initContainers:
            - name: save
              image: {{ include "onced.image" . }}
              imagePullPolicy: {{ .Values.imagePullPolicy }}
              command: [onced, backup, save, /backup/backup.onced.zst]
              env:
                - {name: ONCED_ENDPOINTS, value: {{ include "onced.endpoints" . | quote }}}
                - {name: ONCED_CA_FILE, value: /etc/onced/ca.crt}
                - {name: ONCED_CLIENT_CERT, value: /etc/onced/{{ ternary "node" "tls" (not .Values.tlsSecretSuffix) }}.crt}
              securityContext: {{ include "onced.containerSecurity" . }}
              volumeMounts:
                - {name: backup, mountPath: /backup}
                - {name: certificate, mountPath: /etc/onced, readOnly: true}
          containers:
            - name: upload
              image: {{ quote $upload.image }}
              command: {{ toJson $upload.command }}
              env: {{ prepend (default list $upload.env) (dict "name" "BACKUP_FILE" "value" "/backup/backup.onced.zst") | toJson }}
              envFrom: {{ default list $upload.envFrom | toJson }}
              securityContext: {{ include "onced.containerSecurity" . }}
              volumeMounts:
                - {name: backup, mountPath: /backup, readOnly: true}
                - {name: tmp, mountPath: /tmp}
          volumes:
            - {name: backup, emptyDir: {}}
            - {name: tmp, emptyDir: {}}
            {{- if .Values.tlsSecretSuffix }}
            - {name: certificate, {{ include "onced.issuedVolume" (dict "root" . "pod" 0 "optional" false) }}}
            {{- else }}
            - {name: certificate, secret: {secretName: {{ $name }}-0, defaultMode: 0440}}
            {{- end }}
{{- end }}
