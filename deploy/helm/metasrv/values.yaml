# docs/kubernetes.md explains how to use these values. Durations and sizes take the spellings of
# metactl, such as 7d, "2 hours" or 1.5GiB.

# The prefix of all names. By default, it is the name of the release, with "-metasrv" unless the
# name contains that word.
fullnameOverride: ""
clusterDomain: cluster.local

# The image of the members and the controller, from "make image". The default tag is the chart's
# appVersion. Put tags such as "1.0" in quotes.
image:
  repository: metasrv
  tag: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# Labels for all objects and pods, but not for the claims, whose template can't change.
commonLabels: {}

# Whether the controller copies the label topology.kubernetes.io/zone from machines to their pods.
# Kubernetes does that itself from 1.35 on. It needs a ClusterRole that reads Nodes.
copyZones: false
# The image of metasrv in which pods wait for that label, as REPOSITORY:TAG. By default it is
# "image", so a new tag of the members also restarts the datanodes and frontends.
copyZonesImage: ""

# "strict" blocks evictions whenever metasrv says that a pod must not stop, by a budget with
# maxUnavailable 0. "simple" only keeps evictions to one pod at a time, and suits AKS.
disruptionBudgets: strict

# "emptyDir" gives each pod a writable /tmp, so that "kubectl drain" needs --delete-emptydir-data.
# With "none", TMPDIR is /dev/shm, which usually holds 64 MiB.
tmpVolume: emptyDir

# For all pods. On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# Settings of the whole cluster. The controller undoes changes by "metactl config set", unless the
# value here is "", or 0 for minInSyncReplicas.
cluster:
  # A quarter of the members' memory limit, or none.
  stateQuota: 512MiB
  # How long a dropped table can be brought back. 0s makes drops final.
  dropRetention: 24h
  # 2 is recommended for production. It needs three datanodes, and tables with three replicas.
  # 1 undoes it.
  minInSyncReplicas: 0

# members, datanodes, frontends, controller and tableBackup also take these values of a pod:
# affinity, env, envFrom, initContainers, nodeSelector, podAnnotations, podLabels, priorityClassName,
# tolerations, topologySpreadConstraints, volumeMounts and volumes. serviceAccountAnnotations can
# give them a role of the cloud.
members:
  # 1, 3, 5 or 7.
  replicas: 3
  # Flags of "metasrv server", such as {log-level: debug}. A member only logs an unknown flag.
  settings: {}
  # Whether a member on an empty volume replaces its former self.
  replaceLost: true
  # Paused pods run no member, so that "metasrv recover" can run in them.
  paused: false
  # Further host names of the console, such as the name of an Ingress.
  hosts: []
  # "required" never puts two of the pods on one machine. Use it in production.
  antiAffinity: preferred
  # How long a pod must be ready before a rollout goes on, or "helm --wait" returns. It must cover
  # the DNS cache.
  minReadySeconds: 30
  terminationGracePeriodSeconds: 60
  # For the Service of clients, and for the Service that names the pods.
  serviceAnnotations: {}
  headlessServiceAnnotations: {}
  # The size can grow. Where the chart can't read the cluster, as in Argo CD, then also set
  # initialSize to the size of the first install.
  storage: {size: 10Gi, className: ""}
  resources:
    requests: {cpu: 200m, memory: 512Mi}
    limits: {memory: 2Gi}

# Any image whose program is a datanode. Its volume is at /var/lib/datanode.
datanodes:
  enabled: false
  image: {repository: "", tag: ""}
  command: []
  args: []
  port: 4001
  # The port of /livez and /readyz, which the kit serves.
  probePort: 4003
  # These replace the kit's probes. A datanode must be ready only when it has caught up.
  livenessProbe: {}
  readinessProbe: {}
  # Labels of the datanodes in metasrv, for placement rules. The chart adds host, ordinal and zone.
  labels: {}
  replicas: 3
  # With autoscaling, the number of datanodes follows the capacity advice, and "replicas" is only
  # the first number.
  autoscaling: {enabled: false, minReplicas: 3, maxReplicas: 9}
  antiAffinity: preferred
  minReadySeconds: 30
  # A datanode needs up to 30 s to stop, plus 10 ms for each replica.
  terminationGracePeriodSeconds: 120
  headlessServiceAnnotations: {}
  storage: {size: 10Gi, className: ""}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 2Gi}

# Any image whose program is a frontend.
frontends:
  enabled: false
  image: {repository: "", tag: ""}
  command: []
  args: []
  # The ports of the pods and of their Service by name, such as {http: 4000}.
  ports: {}
  # Their protocols for a service mesh or a gateway, such as {http: https}. With tls.enabled, the
  # default is tcp.
  appProtocols: {}
  serviceType: ClusterIP
  serviceAnnotations: {}
  # Further host names for the certificate of the frontends.
  hosts: []
  livenessProbe: {}
  readinessProbe: {}
  # A HorizontalPodAutoscaler wins over this number. null leaves the number to it from the start,
  # and Kubernetes begins with one pod.
  replicas: 2
  antiAffinity: preferred
  terminationGracePeriodSeconds: 60
  resources:
    requests: {cpu: 50m, memory: 128Mi}
    limits: {memory: 2Gi}

# The example database as datanodes and frontends. "make example-image" builds its image.
example:
  enabled: false
  image: {repository: metasrv-tsdb, tag: ""}

controller:
  # The time between two steps.
  interval: 2s
  resources:
    requests: {cpu: 20m, memory: 64Mi}
    limits: {memory: 256Mi}

# Encrypts all connections, and gives each process the role in its certificate. Without TLS, each
# pod that reaches a member can read and change the metadata.
tls:
  enabled: false
  # Who issues and renews the certificates: controller, cert-manager, or external if you create the
  # Secrets yourself.
  issuer: controller
  # For cert-manager, such as {kind: ClusterIssuer, name: internal}. The issuer must provide ca.crt.
  issuerRef: {}

# Scheduled backups of the metadata.
backup:
  # s3://BUCKET/PREFIX. With a claim, the default is its folder, /backups.
  to: ""
  # A PersistentVolumeClaim that all members can mount at once.
  existingClaim: ""
  # A Secret with AWS_… variables. A role of the members' service account needs none.
  credentialsSecret: ""
  # Whether to use the role of the cloud's machine.
  instanceRole: false
  interval: 1h
  retain: 30

# Scheduled backups of the rows, by a CronJob that runs "metactl table backup".
tableBackup:
  enabled: false
  # In the syntax of cron, and the time zone of your Kubernetes.
  schedule: "0 3 * * *"
  # s3://BUCKET/PREFIX. With a claim, the default is its folder, /backups.
  location: ""
  # A PersistentVolumeClaim for the backups.
  existingClaim: ""
  # A Secret with AWS_… variables. A role of the job's service account needs none.
  credentialsSecret: ""
  # Whether to use the role of the cloud's machine.
  instanceRole: false
  # The names of the tables. Empty: all tables.
  tables: []
  # How many backups of each table to keep. 0: all.
  keep: 7
  # The limit in bytes per second, such as 50MiB. Empty: none.
  rate: ""
  # How many regions to read at once. 0: the default of metactl.
  parallel: 0
  # With tls.enabled, whether the job may connect to datanodes that don't use TLS.
  allowPlaintext: false
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 512Mi}

# Restores the metadata once, if the volumes of all members are empty.
restore:
  # The location of backups, one backup, or "datanodes" to rebuild the tables without a backup.
  from: ""
  # Change it to restore once more.
  id: 1
  # The cluster to expect in a new release. Later, the controller records the id. Use --set-string.
  clusterID: ""

# PodMonitors and the alert rules, for the Prometheus operator.
monitoring:
  enabled: false
  # The rules cover all clusters, so one release with them is enough.
  rules: true
  # The labels by which your Prometheus selects these objects.
  labels: {}
  interval: 10s

# Admits only the pods of this release, and the peers below, such as [{podSelector: {}}].
networkPolicy:
  enabled: false
  # Who may reach the members' gRPC and HTTP ports. Add Prometheus here.
  memberClients: []
  datanodeClients: []
  frontendClients:
    - podSelector: {}
