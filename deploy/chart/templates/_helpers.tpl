{{/* The name of everything. onced init --kubernetes NAMESPACE/RELEASE makes the same names. */}}
{{- define "onced.name" -}}
{{- $name := .Values.fullnameOverride | default .Release.Name -}}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,43}[a-z0-9])?$" $name) -}}
{{- fail "the release name must have up to 45 of a-z 0-9 -, and begin with a letter; or set fullnameOverride" -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{- define "onced.image" -}}
{{- required "image is required: push one with deploy/image.sh REGISTRY/NAME:TAG, then add --set image=REGISTRY/NAME:TAG" .Values.image | quote -}}
{{- end -}}

{{/* What follows a pod's name in its host name. */}}
{{- define "onced.domain" -}}
{{- include "onced.name" . }}-nodes{{ if .Values.advertiseFullNames }}.{{ .Release.Namespace }}.svc{{ end -}}
{{- end -}}

{{- define "onced.endpoints" -}}
{{- range $i := until (int .Values.replicas) -}}
{{- if $i }},{{ end }}https://{{ include "onced.name" $ }}-{{ $i }}.{{ include "onced.domain" $ }}:4747
{{- end -}}
{{- end -}}

{{/* The source of a volume with the issued certificate of a pod. It takes root, pod and optional. */}}
{{- define "onced.issuedVolume" -}}
{{- $secret := printf "%s-%d%s" (include "onced.name" .root) .pod .root.Values.tlsSecretSuffix -}}
{{- if .root.Values.tlsCASecret -}}
projected: {defaultMode: 0440, sources: [{secret: {name: {{ $secret }}, optional: {{ .optional }}, items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]}}, {secret: {name: {{ quote .root.Values.tlsCASecret }}, items: [{key: ca.crt, path: ca.crt}]}}]}
{{- else -}}
secret: {secretName: {{ $secret }}, defaultMode: 0440, optional: {{ .optional }}}
{{- end -}}
{{- end -}}

{{- define "onced.containerSecurity" -}}
{allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end -}}

{{/* What the pods of the nodes and of the backup job have in common. */}}
{{- define "onced.pod" -}}
enableServiceLinks: false # its ONCED_ variables would be taken as settings
automountServiceAccountToken: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $field }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end -}}

{{/* Empty: the namespace's default. After --reuse-values, values of later charts are missing. */}}
{{- define "onced.serviceAccount" -}}
{{- with .Values.serviceAccount }}{{ .name | default (ternary (include "onced.name" $) "" (not (not .create))) }}{{ end -}}
{{- end -}}

{{/* The operator's affinity, with the rule of onePodPerMachine. */}}
{{- define "onced.affinity" -}}
{{- $affinity := deepCopy (.Values.affinity | default dict) -}}
{{- if .Values.onePodPerMachine -}}
{{- $field := "requiredDuringSchedulingIgnoredDuringExecution" -}}
{{- $apart := $affinity.podAntiAffinity | default dict -}}
{{- $rule := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (dict "app" (include "onced.name" .))) -}}
{{- $_ := set $affinity "podAntiAffinity" (set $apart $field (append (get $apart $field | default list) $rule)) -}}
{{- end -}}
{{- with $affinity }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{- define "onced.claim" -}}
accessModes: [ReadWriteOnce]
resources: {requests: {storage: {{ .size }}}}
{{- with .className }}
storageClassName: {{ quote . }}
{{- end }}
{{- end -}}
