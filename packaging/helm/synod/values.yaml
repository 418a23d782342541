# 3 or more; change it with `helm upgrade`. 1 is a single node for development, which cannot grow.
replicas: 3
# Confirms that lowering `replicas` removes members for good.
allowScaleDown: false
# The pause between pods in a rolling update, in which the restarted pod's partitions catch up.
minReadySeconds: 30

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

# Further ports, such as `redis: 6379`. The names are redis, kafka, mysql, consul and gateway.
ports: {}

# Key history that is older than this is compacted. "" keeps all of it.
keepHistory: 24h
# MapReduce jobs can read whatever a node can, including its TLS keys.
jobs: false
# Further flags of `synod server`, such as --backup-to=s3://bucket/synod.
extraArgs: []
extraEnv: []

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

# Creates a PodMonitor for the Prometheus Operator.
podMonitor:
  enabled: false
  labels: {}

# Fixed after the installation.
clusterDomain: cluster.local
