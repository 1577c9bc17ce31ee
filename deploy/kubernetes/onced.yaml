# Three nodes on Kubernetes, with TLS and API tokens, for those who do not use Helm.
# deploy/manifest.sh generates this file from the chart. Push an image with
# deploy/image.sh, and put its name below. Then, for a new cluster:
#
#   onced init --host onced onced-0=onced-0.onced-nodes onced-1=onced-1.onced-nodes onced-2=onced-2.onced-nodes
#   for i in 0 1 2; do kubectl create secret generic onced-$i --from-file=onced-cluster/onced-$i --from-file=onced-cluster/onced-$i/tls; done
#   kubectl apply -f onced.yaml
#   until kubectl exec onced-0 -- onced bootstrap; do echo 'waiting for all three pods'; sleep 2; done
#
# Callers in this namespace use onced-cluster/admin/ca.crt, an API token, and the endpoints
# https://onced-0.onced-nodes:4747,https://onced-1.onced-nodes:4747,https://onced-2.onced-nodes:4747
# For a token: kubectl exec onced-0 -- onced token add gateway-eu --role write -n default
#
# Keep onced-cluster: it makes new certificates and new nodes. After a change of this file,
# replace the pods with deploy/rollout.sh NAMESPACE. If the volumes are lost, do NOT
# bootstrap again: every key would run again. docs/repair/kubernetes.md has the runbooks.
---
# An eviction may stop a node only while all others are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: "onced", labels: {app: "onced"}}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: "onced"}}
---
# Gives each pod a name, whether it is ready or not. Nodes and callers use these names.
apiVersion: v1
kind: Service
metadata: {name: onced-nodes, labels: {app: "onced"}}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: "onced"}
  # Without appProtocol, a service mesh would take the port named http for plain HTTP.
  ports: [{name: http, port: 4747, appProtocol: https}, {name: nodes, port: 4748, appProtocol: tcp}]
---
# One address for the nodes that are ready. Without a majority it has none.
apiVersion: v1
kind: Service
metadata: {name: "onced", labels: {app: "onced"}}
spec:
  selector: {app: "onced"}
  ports: [{name: http, port: 4747, appProtocol: https}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: "onced", labels: {app: "onced"}}
spec:
  serviceName: onced-nodes
  replicas: 3
  podManagementPolicy: Parallel # at the first start all nodes must be there
  # A rolling update ignores the disruption budget, and goes on while a pod is down.
  # deploy/rollout.sh evicts the pods instead.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  selector: {matchLabels: {app: "onced"}}
  template:
    metadata:
      labels:
        app: onced
      annotations:
        kubectl.kubernetes.io/default-container: onced
    spec:
      enableServiceLinks: false # its ONCED_ variables would be taken as settings
      automountServiceAccountToken: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 30 # the drain delay and up to 8 s
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app: onced
            topologyKey: kubernetes.io/hostname
      topologySpreadConstraints:
        - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: "onced"}}}
      containers:
        - name: onced
          image: "onced:dev"
          imagePullPolicy: IfNotPresent
          ports: [{name: http, containerPort: 4747}, {name: nodes, containerPort: 4748}]
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ONCED_CONFIG, value: /etc/onced/$(POD_NAME)/onced.toml}
            - {name: ONCED_TLS_DIR, value: /etc/onced/$(POD_NAME)}
            - {name: ONCED_DATA_DIR, value: /var/lib/onced/data}
            - {name: ONCED_BACKUP_DIR, value: /var/lib/onced/backups}
            - {name: ONCED_BOOTSTRAP, value: manual} # pods that have lost their volumes must not start an empty cluster
            - {name: ONCED_DRAIN_DELAY, value: 5s} # until no Service sends callers to this node
            - {name: ONCED_LOG_FORMAT, value: "json"}
            # For commands in the container. The node's own certificate counts as an admin.
            - {name: ONCED_ENDPOINTS, value: "https://127.0.0.1:4747"}
            - {name: ONCED_CA_FILE, value: /etc/onced/$(POD_NAME)/ca.crt}
            - {name: ONCED_CLIENT_CERT, value: /etc/onced/$(POD_NAME)/node.crt}
          # There is no livenessProbe: a node that cannot continue exits itself, and a
          # node without a majority must not be stopped.
          readinessProbe: {httpGet: {path: /readyz, port: http, scheme: HTTPS}, periodSeconds: 2, timeoutSeconds: 3, failureThreshold: 1}
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 500m
              memory: 1Gi
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /var/lib/onced}
            - {name: onced-0, mountPath: /etc/onced/onced-0, readOnly: true}
            - {name: onced-1, mountPath: /etc/onced/onced-1, readOnly: true}
            - {name: onced-2, mountPath: /etc/onced/onced-2, readOnly: true}
            - {name: onced-3, mountPath: /etc/onced/onced-3, readOnly: true}
            - {name: onced-4, mountPath: /etc/onced/onced-4, readOnly: true}
      volumes: # a StatefulSet has one list for all pods; each Secret gives the same rights
        - {name: onced-0, secret: {secretName: onced-0, defaultMode: 0440}}
        - {name: onced-1, secret: {secretName: onced-1, defaultMode: 0440}}
        - {name: onced-2, secret: {secretName: onced-2, defaultMode: 0440}}
        - {name: onced-3, secret: {secretName: onced-3, defaultMode: 0440, optional: true}}
        - {name: onced-4, secret: {secretName: onced-4, defaultMode: 0440, optional: true}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 20Gi}}
