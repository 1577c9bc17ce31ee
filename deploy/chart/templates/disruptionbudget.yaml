{{- $name := include "onced.name" . | quote -}}
# An eviction may stop a node only while all others are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: {{ $name }}, labels: {app: {{ $name }}}}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: {{ $name }}}}
