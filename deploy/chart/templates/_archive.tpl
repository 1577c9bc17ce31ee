{{/* The URL of the archive, or nothing if it is off. No message shows the URL, which may have a secret by mistake. */}}
{{- define "onced.archiveURL" -}}
{{- $archive := .Values.archive | default dict -}}
{{- $url := $archive.url | default "" -}}
{{- $s3 := hasPrefix "s3://" $url -}}
{{- if regexMatch "^s3://[^/?]*(@|:[^?]*@)" $url -}}
{{- fail "archive.url must not contain credentials: put them into a Secret, and name it in archive.credentialsSecret" -}}
{{- else if and $url (not $s3) -}}
{{- $mounted := false -}}
{{- range .Values.extraVolumeMounts -}}
{{- $mounted = or $mounted (hasPrefix (print (clean .mountPath) "/") (print (clean (trimPrefix "file://" $url)) "/")) -}}
{{- end -}}
{{- if not $mounted -}}
{{- fail "archive.url must be s3://BUCKET/PREFIX, or a directory in one of extraVolumeMounts" -}}
{{- end -}}
{{- end -}}
{{- $url -}}
{{- end -}}

{{/*
The variables for the archive. Commands in the pod get them too, so credentials are given even while
the archive is off: a drill restores from it without writing to it. The Secrets are optional, because
no node may wait for the archive at its start. Without them it warns that the archive fails.
*/}}
{{- define "onced.archiveEnv" -}}
{{- $archive := .Values.archive | default dict -}}
{{- $env := list -}}
{{- with include "onced.archiveURL" . -}}
{{- $env = append $env (dict "name" "ONCED_ARCHIVE" "value" .) -}}
{{- $env = append $env (dict "name" "ONCED_ARCHIVE_KEEP" "value" ($archive.keep | default "48h")) -}}
{{- end -}}
{{- with $secret := $archive.credentialsSecret -}}
{{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" "AWS_SESSION_TOKEN" -}}
{{- $env = append $env (dict "name" . "valueFrom" (dict "secretKeyRef" (dict "name" $secret "key" . "optional" true))) -}}
{{- end -}}
{{- /* If the Secret is missing, the node must not fall back to the role of its machine. */ -}}
{{- $env = append $env (dict "name" "AWS_EC2_METADATA_DISABLED" "value" "true") -}}
{{- end -}}
{{- if $archive.caSecret -}}
{{- $env = append $env (dict "name" "AWS_CA_BUNDLE" "value" "/etc/onced-archive-ca/ca.crt") -}}
{{- end -}}
{{- with $env }}{{ toYaml . }}{{ end -}}
{{- end -}}
