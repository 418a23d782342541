# 3 or more; change it with `helm upgrade`. 1 is a single node for development, which cannot grow.
replicas: 3
# Confirms that lowering `replicas` removes members for good.
allowScaleDown: false
# The pause between pods in a rolling update.
minReadySeconds: 30
# With OnDelete, a pod gets new settings only when you delete it. Use it to repair a pod that is down.
updateStrategy: RollingUpdate
# A deleted pod keeps running until `synod can-stop` passes. After this time (a week), Kubernetes kills it anyway.
terminationGracePeriodSeconds: 604800

image:
  # Required: where you have pushed the image that the Dockerfile builds.
  repository: ""
  # By default the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# One volume per pod. Kubernetes does not let these change after the installation.
storage:
  size: 10Gi
  className: ""

secure:
  # The nodes issue and renew their own certificates, and clients need a user from the start. It replaces the
  # settings under `tls`, and `rootPasswordSecret`. Fixed after the installation.
  enabled: false
  # Your own secret, with a P-256 private key in PEM under `authority.key`. By default one is generated.
  authoritySecret: ""

tls:
  # Fixed after the installation. Without TLS, any pod that reaches a node has full access.
  enabled: true
  # Require client certificates.
  clientAuth: true
  # Your own secrets, each with ca.crt, tls.crt and tls.key. Set all three, or none to have them generated.
  secrets:
    server: ""
    peer: ""
    # The user root, for the job that removes members.
    client: ""

# A secret with root's password under the key `password`. That job needs it if the cluster has users
# and does not require client certificates.
rootPasswordSecret: ""

# Further ports, such as `redis: 6379`. The names are redis, kafka, mysql, s3, consul and gateway.
ports: {}
# Host names of the S3 port beside the service's own, such as that of an ingress.
s3Domains: []

# Key history that is older than this is compacted. "" keeps all of it.
keepHistory: 24h
# MapReduce jobs can read whatever a node can, including its TLS keys.
jobs: false
backups:
  # s3://BUCKET/PREFIX with credentials in extraEnv, or a volume that all pods share. "" takes no backups.
  to: ""
  # Any moment of this last period can be restored. "" keeps only the daily backups.
  recoveryWindow: 7d
# Further flags of `synod server`, such as --backup-incremental.
extraArgs: []
extraEnv: []
# Further volumes of the nodes' pods, such as one for backups, in Kubernetes's own format.
extraVolumes: []
extraVolumeMounts: []

# The nodes' account. Synod does not use the Kubernetes API, so no token is mounted.
serviceAccount:
  create: false
  # By default the release's name if the account is created, and otherwise the namespace's default account.
  name: ""
  annotations: {}

user:
  id: 10001
  # Also the group of the volumes.
  groupId: 10001
  # Omits both, for platforms that choose them, such as OpenShift.
  assignedByPlatform: false

zones:
  # Spreads the pods over zones. If a pod has the label too, the replicas of each partition are also spread.
  enabled: false
  label: topology.kubernetes.io/zone

resources:
  requests:
    cpu: 500m
    memory: 1Gi

# By default, pods prefer different machines.
affinity: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
podAnnotations: {}
podLabels: {}
# For all objects, including the pods.
commonLabels: {}

# Creates a PodMonitor for the Prometheus Operator.
podMonitor:
  enabled: false
  labels: {}

# Fixed after the installation.
clusterDomain: cluster.local
