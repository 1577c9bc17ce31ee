{{- $name := include "onced.name" . -}}
{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: {{ quote $name }}, labels: {app: {{ quote $name }}}}
spec:
  podSelector: {matchLabels: {app: {{ quote $name }}}}
  policyTypes: [Ingress{{ if .Values.networkPolicy.egress }}, Egress{{ end }}]
  ingress:
    - ports: [{port: 4747}, {port: 4748}]
      from: [{podSelector: {matchLabels: {app: {{ quote $name }}}}}]
    - ports: [{port: 4747}]
      {{- with .Values.networkPolicy.callers }}
      from: {{ append . (dict "podSelector" (dict "matchLabels" (dict "app" (print $name "-backup")))) | toJson }}
      {{- end }}
  {{- with .Values.networkPolicy.egress }}
  egress:
    - ports: [{port: 4747}, {port: 4748}]
      to: [{podSelector: {matchLabels: {app: {{ quote $name }}}}}]
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    {{- range . }}
    - {{ toJson . }}
    {{- end }}
  {{- end }}
{{- end }}
