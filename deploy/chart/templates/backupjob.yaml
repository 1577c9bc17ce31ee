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
      # There is no deadline, because a large backup takes hours. Each step ends when it
      # makes no progress, so that a job that hangs does not block the later ones.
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
              {{- if has (base (first $upload.command)) (list "sh" "ash" "bash") }}
              livenessProbe: # fails while the pod has sent less than 1 MiB since it last passed
                periodSeconds: 600
                failureThreshold: 6
                timeoutSeconds: 30
                exec:
                  command:
                    - {{ first $upload.command | quote }}
                    - -c
                    - |
                      sent=0 before=0
                      while IFS=': ' read -r _ _ _ _ _ _ _ _ _ bytes _; do
                        case $bytes in '' | *[!0-9]*) ;; *) sent=$(( sent + bytes )) ;; esac
                      done </proc/net/dev
                      [ ! -e /tmp/.sent ] || read -r before </tmp/.sent
                      [ $(( sent - before )) -ge 1048576 ] && echo $sent >/tmp/.sent
              {{- end }}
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
