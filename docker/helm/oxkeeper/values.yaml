# See docs/reference/helm-chart.md.

# Refuses an installation with a value that the chart does not know, or that needs quotes. An upgrade only warns.
strictValues: true

# The number of voters, at least 3. To resize the ensemble, change it with `helm upgrade`. No running pod restarts.
replicas: 3

# The pause between two restarts. It must exceed the time for which the cluster's DNS caches a pod's old address.
minReadySeconds: 35
# A deleted pod keeps running for up to this long while the quorum needs it.
terminationGracePeriodSeconds: 300
# Lets an upgrade restart the members without proof that a quorum remains. Set it only for an upgrade that is the repair.
restartWithoutQuorum: false

image:
  # Build it from docker/Dockerfile, and push it to your registry.
  repository: oxkeeper
  tag: latest
  pullPolicy: IfNotPresent
  pullSecrets: []

# No CPU limit is needed: on any node, at most four threads serve clients unless reactorThreads is set.
resources:
  requests: {cpu: 250m, memory: 256Mi}
  limits: {memory: 2Gi}
# Above this share of the memory limit, a member rejects writes that add data (memoryBudgetInMb).
memoryBudgetPercent: 70

persistence:
  size: 10Gi
  storageClass: ""

tls:
  # A Secret that turns TLS on, for clients (port 2281 instead of 2181) and between members. Choose this at installation.
  secretName: ""
  # Its entry with the private key and the certificate, in PEM. Without that entry, tls.key and tls.crt are used.
  keyStore: tls-combined.pem
  # Its entry with the CA certificates, in PEM.
  trustStore: ca.crt
  # Another Secret from which to take that entry.
  trustSecretName: ""
  # Whether clients must present a certificate: need, want or none.
  clientAuth: need
  # A Secret with the same entries, for TLS between the members. Its CA must sign no client's certificate. Without it, the
  # members trust the clients' CA. On a running release, follow "Separate trust for members" in docs/reference/helm-chart.md.
  quorumSecretName: ""

session:
  # A Secret whose entry `session.secret` keeps a client from computing the password of another session. By default the
  # chart generates one for a new release. Name your own if you render the chart without cluster access, as Argo CD does.
  # On a running release, follow "Session secret" in docs/reference/helm-chart.md.
  secretName: ""

# Confines each client to its subtrees. See "Confinement" in docs/reference/helm-chart.md.
confinement:
  # enforce, observe or off. Without rules, the default is off. A change restarts the members one at a time.
  mode: ""
  # Lines such as `write /kafka x509:CN=kafka` or `read /hbase sasl:reports`. The members reload them without a restart.
  rules: []

networkPolicy:
  # Admits only members to the quorum, election and admin ports.
  enabled: false
  # Who else than the release's pods may reach the client port and the metrics port, as entries of a rule's `from`.
  # An empty list admits everyone.
  clientPeers: []
  metricsPeers: []
  # More ingress rules, for the admin port or for ports that you add.
  extraIngress: []

superUser:
  # A Secret whose entry `password` is that of the digest user `super`, which resizes the ensemble and may
  # change the ACL of `/`. By default the chart generates one. With Argo CD, name your own.
  secretName: ""

backup:
  # A PersistentVolumeClaim of yours, which turns scheduled backups on. The node of pod 0 must be able to mount it.
  claimName: ""
  schedule: "@hourly"
  # The number of backups to keep.
  keep: 24
  # A run that takes longer is stopped.
  deadlineSeconds: 7200
  # Also for a restore. The default is that of the members. A backup needs memory for up to two trees.
  resources: {}
  # A restore fails, and no member stops, if its first job takes longer to get a node, its volumes and the image.
  restoreStartSeconds: 300

# Follow "Restore" in docs/reference/helm-chart.md. NO MEMBER SERVES while restore.backup is set, so keep it out of your values file.
restore:
  # `latest` or `backup-TIME`, on the volume of backup.claimName. For the backups of another release, put its directory
  # first, as in `old-oxkeeper/latest`. `/data` stands for the snapshots and logs of pod 0.
  backup: ""
  # The point up to which writes are restored: a time such as "2026-11-22T08:50:20Z", or a zxid such as "0x10000000a".
  until: ""

serviceMonitor:
  # Needs the Prometheus Operator.
  enabled: false
  interval: 30s
  labels: {}

podDisruptionBudget:
  enabled: true

# More keys for zoo.cfg. A change restarts the members one at a time. Put passwords and numbers of more than 15 digits in quotes.
# The chart escapes backslashes and line breaks for you.
config:
  tickTime: 2000
  initLimit: 10
  syncLimit: 5
  autopurge.purgeInterval: 1
  4lw.commands.whitelist: srvr,mntr,conf,ruok

# More environment variables, such as SERVER_JVMFLAGS or OXKEEPER_LOG.
env: []

clusterDomain: cluster.local
nodeSelector: {}
tolerations: []
# The default prefers different nodes.
affinity: {}
# The default prefers different zones.
topologySpreadConstraints: []
priorityClassName: ""
serviceAccountName: ""
podLabels: {}
# For the pods of the members, and for those of the jobs.
podAnnotations: {}
jobAnnotations: {}
# For all pods, for example for a JAAS file.
extraVolumes: []
extraVolumeMounts: []

# Leaves the uid and the groups, by default 1000, to the cluster. OpenShift needs this.
arbitraryUid: false
# Merged into the defaults, which meet the Pod Security level `restricted`.
podSecurityContext: {}
securityContext: {}
