# A service with the gateway in its pod. Replace the two images. It needs Kubernetes 1.29,
# and the Secret that docs/run/kubernetes.md makes under "Call from another namespace".
# If the service has several customers, set a caller rule: see docs/gateway/start.md.
#
# The service is a sidecar: an init container with restartPolicy Always. Kubernetes starts
# it before the gateway, and stops it only after the gateway has exited. So every request
# that the gateway has passed on gets its response, and its outcome is recorded. As an
# ordinary container the service would be stopped at once, and leave uncertain keys.
apiVersion: v1
kind: Service
metadata: {name: shop}
spec:
  selector: {app: shop}
  ports: [{port: 80, targetPort: gateway}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: shop}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: shop}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  replicas: 2
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60 # the drain delay, up to 40 s for requests, and the service's own stop
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      initContainers:
        - name: service
          image: SERVICE_IMAGE
          restartPolicy: Always
          env: [{name: LISTEN, value: "127.0.0.1:8080"}] # on loopback, so that nobody can bypass the gateway
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
      containers:
        - name: gateway
          image: ONCED_IMAGE
          command: [onced, gateway]
          args:
            - --listen=:4780
            - --admin-listen=:4781
            - --upstream=http://127.0.0.1:8080
            - --namespace=default # give each further service its own, with onced ns set; moving one that has served runs its retries again
            - --connect-wait=10s # while the service restarts
            # - --upstream-ready=/ready # the service's own check; without it, a service that accepts connections is ready
            - --endpoints=https://onced-0.onced-nodes.onced.svc:4747,https://onced-1.onced-nodes.onced.svc:4747,https://onced-2.onced-nodes.onced.svc:4747
            - --ca-file=/etc/onced/ca.crt
            - --token-file=/etc/onced/token
            - --drain-delay=5s # until the Service sends no more requests here
          env: [{name: ONCED_LINEAGE, valueFrom: {secretKeyRef: {name: onced, key: lineage}}}]
          ports: [{name: gateway, containerPort: 4780}, {name: admin, containerPort: 4781}]
          # A new pod waits until it reaches the cluster. Later it stays ready without
          # it, so that callers get replays or a clear 503. It is never ready without
          # its service, which the kubelet cannot probe on loopback.
          startupProbe: {httpGet: {path: /readyz, port: admin}, periodSeconds: 2, timeoutSeconds: 3, failureThreshold: 150}
          readinessProbe: {httpGet: {path: "/healthz?upstream", port: admin}, periodSeconds: 2, timeoutSeconds: 3}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: onced, mountPath: /etc/onced, readOnly: true}]
      volumes: [{name: onced, secret: {secretName: onced, defaultMode: 0440}}]
