{{- $name := include "onced.name" . -}}
# Gives each pod a name, whether it is ready or not. Nodes and callers use these names.
apiVersion: v1
kind: Service
metadata: {name: {{ $name }}-nodes, labels: {app: {{ quote $name }}}}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: {{ quote $name }}}
  # Without appProtocol, a service mesh would take the port named http for plain HTTP.
  ports: [{name: http, port: 4747, appProtocol: https}, {name: nodes, port: 4748, appProtocol: tcp}]
---
# One address for the nodes that are ready. Without a majority it has none.
apiVersion: v1
kind: Service
metadata: {name: {{ quote $name }}, labels: {app: {{ quote $name }}}}
spec:
  selector: {app: {{ quote $name }}}
  ports: [{name: http, port: 4747, appProtocol: https}]
