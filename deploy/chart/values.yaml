# Required: the image that deploy/image.sh has pushed, as REGISTRY/NAME:TAG.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: [] # such as [{name: registry}]

# The name of the pods, Services and Secrets, in place of the release's. Give the same to
# onced init --kubernetes NAMESPACE/NAME. It cannot be changed later.
fullnameOverride: ""

# 1, 3, 5 or 7. Each pod needs the Secret of its name, from onced init --secrets. On a
# running cluster, change it only as docs/run/kubernetes.md#from-three-nodes-to-five says.
replicas: 3

resources:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {memory: 2Gi}

# The data volume of each pod. Change a size only as docs/run/kubernetes.md#enlarge-the-volumes says.
storage:
  size: 20Gi
  className: "" # the default class

# A continuous archive, from which a restore loses only seconds (docs/run/kubernetes.md#the-archive-and-backups).
# It has every response until that is removed from it, also redacted and expired ones.
archive:
  # Such as s3://BUCKET/PREFIX?region=eu-west-1. A directory on a shared volume, mounted with
  # extraVolumes and extraVolumeMounts, works too. Prefer S3, because Kubernetes starts no pod while it
  # cannot mount that volume.
  url: ""
  keep: 48h # how far back a restore can go
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Leave it empty for workload
  # identity, and set serviceAccount instead.
  credentialsSecret: ""
  # A Secret whose ca.crt has signed the certificate of your own S3 server.
  caSecret: ""

backups:
  # Each node writes a backup every hour, and keeps up to 48. This gives the backups a volume
  # of their own, which also lets a node notice that its data is an old snapshot. It cannot
  # be turned on or off later. Keep it even if you turn the backups off.
  volume:
    enabled: true
    size: 50Gi
    className: ""
  # A CronJob that saves a backup and runs your uploader, which finds the file at
  # $BACKUP_FILE. The job has no fixed deadline, because a large backup takes hours. If the
  # command is run by sh or bash, it is stopped once the pod has sent less than 1 MiB in an
  # hour. Any other command needs a timeout of its own.
  upload:
    enabled: false
    schedule: "17 * * * *"
    image: "" # such as rclone/rclone
    command: [] # such as [sh, -c, 'rclone copyto $BACKUP_FILE store:backups/$(date +%FT%H%M).onced.zst']
    env: []
    envFrom: [] # such as [{secretRef: {name: rclone}}]
    serviceAccountName: ""

# Settings of the nodes, such as {log-level: debug, backup-keep: 24}. With an archive,
# {backup-every: 0} turns the scheduled backups off.
settings: {}

# No two pods share a machine. Turn it off only to try onced on a single machine.
onePodPerMachine: true
affinity: {} # in addition to that
# Empty: spread over zones where possible. A constraint without a labelSelector gets that of the nodes.
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
podAnnotations: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# The nodes never call the Kubernetes API, and get no token for it. Use the annotations to
# give them a cloud role for the archive.
serviceAccount:
  create: false
  name: "" # empty: the name of the release if it is created, or else the namespace's default
  annotations: {}

# For certificates from your own CA, as cert-manager delivers them (docs/run/kubernetes.md#certificates-from-cert-manager). With
# -tls, the pod onced-0 takes tls.crt, tls.key and ca.crt from the Secret onced-0-tls.
# Empty: it takes those that onced init has signed.
tlsSecretSuffix: ""
# With that, the name of a Secret whose ca.crt all pods trust instead. For an issuer that
# delivers no ca.crt, and to trust two roots while the CA is replaced.
tlsCASecret: ""

# The name of a Secret whose entry encryption.keys has the keys for stored responses
# (docs/security/encryption.md). Empty: they are stored in clear.
encryptionSecret: ""

# Added to the nodes' container and pod.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# The nodes tell callers their pods' full names, which work in every namespace. With
# false they tell the names in their Secrets.
advertiseFullNames: true

# Only nodes may reach port 4748. Everybody reaches port 4747, unless you list callers.
networkPolicy:
  enabled: false
  callers: [] # NetworkPolicy peers, including Prometheus; empty: everybody
  # NetworkPolicy egress rules for the way to the archive, such as [{ports: [{port: 443}]}].
  # If another policy denies outgoing connections, set these rules and enabled: true.
  # With any rule, the nodes may reach only each other, DNS and what the rules allow.
  egress: [] # empty: this policy does not limit outgoing connections

# For the Prometheus Operator.
monitoring:
  # The Secret whose key "token" has an API token that may read all namespaces. With it
  # there is a PodMonitor.
  tokenSecret: ""
  # For a PrometheusRule: --set-file monitoring.alerts=deploy/monitoring/alerts.yaml
  alerts: ""
  labels: {} # by which your Prometheus selects both
