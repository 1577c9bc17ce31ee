{{- $name := include "onced.name" . -}}
{{- $labels := merge (dict "app" $name) (default dict .Values.monitoring.labels) | toJson -}}
{{- with .Values.monitoring.tokenSecret }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {name: {{ quote $name }}, labels: {{ $labels }}}
spec:
  selector: {matchLabels: {app: {{ quote $name }}}}
  podMetricsEndpoints:
    - port: http
      scheme: https
      interval: 15s
      authorization: {credentials: {name: {{ quote . }}, key: token}}
      {{- if $.Values.tlsSecretSuffix }}
      tlsConfig: {serverName: {{ $name }}.{{ $.Release.Namespace }}.svc, ca: {secret: {name: {{ $.Values.tlsCASecret | default (printf "%s-0%s" $name $.Values.tlsSecretSuffix) | quote }}, key: ca.crt}}}
      {{- else }}
      tlsConfig: {serverName: localhost, ca: {secret: {name: {{ $name }}-0, key: ca.crt}}} # each node's certificate has this name
      {{- end }}
      relabelings: # a pod keeps its name, but not its address
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
      metricRelabelings: # the Operator's label namespace displaces onced's own, which the alerts need
        - {action: replace, sourceLabels: [exported_namespace], regex: (.+), targetLabel: namespace}
{{- end }}
{{- with .Values.monitoring.alerts }}
{{- $groups := (fromYaml .).groups }}
{{- if not $groups }}{{ fail "monitoring.alerts has no groups of rules: use --set-file monitoring.alerts=deploy/monitoring/alerts.yaml" }}{{ end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {name: {{ quote $name }}, labels: {{ $labels }}}
spec:
  groups: {{- toYaml $groups | nindent 4 }}
{{- end }}
