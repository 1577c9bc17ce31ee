{{- $name := include "onced.name" . -}}
{{- $app := quote $name -}}
{{- $pods := until (int (max 5 .Values.replicas)) -}}
{{- $issued := .Values.tlsSecretSuffix -}}
{{- $archive := .Values.archive | default dict -}}
{{- $tls := ternary "/etc/onced" "/etc/onced-tls" (not $issued) -}}
{{- if and .Values.tlsCASecret (not $issued) }}{{ fail "tlsCASecret needs tlsSecretSuffix: the Secrets of onced init have their own ca.crt" }}{{ end -}}
{{- if hasKey (.Values.podLabels | default dict) "app" }}{{ fail "podLabels: the label app selects the pods, and cannot be set" }}{{ end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: {{ $app }}, labels: {app: {{ $app }}}}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel # at the first start all nodes must be there
  # A rolling update ignores the disruption budget, and goes on while a pod is down.
  # deploy/rollout.sh evicts the pods instead.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  selector: {matchLabels: {app: {{ $app }}}}
  template:
    metadata:
      labels: {{- toYaml (merge (dict "app" $name) (.Values.podLabels | default dict)) | nindent 8 }}
      annotations: {{- toYaml (merge (dict) (.Values.podAnnotations | default dict) (dict "kubectl.kubernetes.io/default-container" "onced")) | nindent 8 }}
    spec:
      {{- include "onced.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 30 # the drain delay and up to 8 s
      {{- with include "onced.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- with include "onced.affinity" . }}
      affinity: {{- nindent 8 . }}
      {{- end }}
      topologySpreadConstraints:
        {{- range .Values.topologySpreadConstraints }}
        - {{ ternary . (merge (dict "labelSelector" (dict "matchLabels" (dict "app" $name))) .) (hasKey . "labelSelector") | toJson }}
        {{- else }}
        - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: {{ $app }}}}}
        {{- end }}
      containers:
        - name: onced
          image: {{ include "onced.image" . }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          ports: [{name: http, containerPort: 4747}, {name: nodes, containerPort: 4748}]
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ONCED_CONFIG, value: /etc/onced/$(POD_NAME)/onced.toml}
            - {name: ONCED_TLS_DIR, value: {{ $tls }}/$(POD_NAME)}
            - {name: ONCED_DATA_DIR, value: /var/lib/onced/data}
            - {name: ONCED_BACKUP_DIR, value: {{ ternary "/var/lib/onced-backups" "/var/lib/onced/backups" .Values.backups.volume.enabled }}}
            - {name: ONCED_BOOTSTRAP, value: manual} # pods that have lost their volumes must not start an empty cluster
            - {name: ONCED_DRAIN_DELAY, value: 5s} # until no Service sends callers to this node
            {{- if .Values.encryptionSecret }}
            - {name: ONCED_ENCRYPTION_KEY_FILE, value: /etc/onced-encryption/encryption.keys}
            {{- end }}
            {{- with include "onced.archiveEnv" . }}
            {{- . | nindent 12 }}
            {{- end }}
            {{- if .Values.advertiseFullNames }}
            - {name: ONCED_HTTP_ADVERTISE, value: "$(POD_NAME).{{ include "onced.domain" . }}:4747"}
            {{- end }}
            {{- range $key, $value := merge (dict) .Values.settings (dict "log-format" "json") }}
            - {name: ONCED_{{ $key | upper | replace "-" "_" }}, value: {{ ternary $value (int64 $value) (kindIs "string" $value) | quote }}}
            {{- end }}
            # For commands in the container. The node's own certificate counts as an admin.
            {{- if $issued }}
            - {name: ONCED_ENDPOINTS, value: "https://$(POD_NAME).{{ include "onced.domain" . }}:4747"} # few issuers sign 127.0.0.1
            {{- else }}
            - {name: ONCED_ENDPOINTS, value: "https://127.0.0.1:4747"}
            {{- end }}
            - {name: ONCED_CA_FILE, value: {{ $tls }}/$(POD_NAME)/ca.crt}
            - {name: ONCED_CLIENT_CERT, value: {{ $tls }}/$(POD_NAME)/{{ ternary "node" "tls" (not $issued) }}.crt}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          # There is no livenessProbe: a node that cannot continue exits itself, and a
          # node without a majority must not be stopped.
          readinessProbe: {httpGet: {path: /readyz, port: http, scheme: HTTPS}, periodSeconds: 2, timeoutSeconds: 3, failureThreshold: 1}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{ include "onced.containerSecurity" . }}
          volumeMounts:
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
            - {name: data, mountPath: /var/lib/onced}
            {{- if .Values.encryptionSecret }}
            - {name: encryption, mountPath: /etc/onced-encryption, readOnly: true}
            {{- end }}
            {{- if .Values.backups.volume.enabled }}
            - {name: backups, mountPath: /var/lib/onced-backups}
            {{- end }}
            {{- if $archive.caSecret }}
            - {name: onced-archive-ca, mountPath: /etc/onced-archive-ca, readOnly: true}
            {{- end }}
            {{- range $pods }}
            - {name: {{ $name }}-{{ . }}, mountPath: /etc/onced/{{ $name }}-{{ . }}, readOnly: true}
            {{- if $issued }}
            - {name: tls-{{ $name }}-{{ . }}, mountPath: {{ $tls }}/{{ $name }}-{{ . }}, readOnly: true}
            {{- end }}
            {{- end }}
      volumes: # a StatefulSet has one list for all pods; each Secret gives the same rights
        {{- range $pods }}
        - {name: {{ $name }}-{{ . }}, secret: {secretName: {{ $name }}-{{ . }}, defaultMode: 0440{{ if ge . (int (min 3 $.Values.replicas)) }}, optional: true{{ end }}}}
        {{- if $issued }}
        - {name: tls-{{ $name }}-{{ . }}, {{ include "onced.issuedVolume" (dict "root" $ "pod" . "optional" (ge . (int (min 3 $.Values.replicas)))) }}}
        {{- end }}
        {{- end }}
        {{- with .Values.encryptionSecret }}
        - {name: encryption, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
        {{- end }}
        {{- with $archive.caSecret }}
        - {name: onced-archive-ca, secret: {secretName: {{ quote . }}, defaultMode: 0440, optional: true, items: [{key: ca.crt, path: ca.crt}]}}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {{- include "onced.claim" .Values.storage | nindent 8 }}
    {{- if .Values.backups.volume.enabled }}
    - metadata: {name: backups}
      spec: {{- include "onced.claim" .Values.backups.volume | nindent 8 }}
    {{- end }}
