apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "synod.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "synod.labels" . | nindent 4 }}
spec:
  # A partition has three replicas by default, however large the cluster is.
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "synod.selector" . | nindent 6 }}
