{{/* After `helm upgrade --reuse-values`, values that an older chart lacked are unset. So templates repeat their defaults. */}}

{{/* Short enough for the suffixes of pods, revisions and the job. */}}
{{- define "synod.name" -}}
{{- $name := ternary .Release.Name (printf "%s-synod" .Release.Name) (contains "synod" .Release.Name) -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,47}$" $name) -}}
{{- fail "the release name must start with a letter, have no dots, and be at most 42 characters long" -}}
{{- end -}}
{{- $name -}}
{{- end }}

{{/* The DNS domain of the pods. */}}
{{- define "synod.domain" -}}
{{ include "synod.name" . }}-peers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "synod.scheme" -}}
{{ ternary "https" "http" .Values.tls.enabled }}
{{- end }}

{{/* The number of pods that create the cluster. It does not change with scaling, so no pod restarts. */}}
{{- define "synod.initialMembers" -}}
{{- if eq (int .Values.replicas) 2 }}{{ fail "replicas must be 1, or at least 3: two nodes tolerate no failure" }}{{ end -}}
{{ min 3 .Values.replicas }}
{{- end }}

{{- define "synod.selector" -}}
app.kubernetes.io/name: synod
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/component: node
{{- end }}

{{- define "synod.labels" -}}
app.kubernetes.io/name: synod
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- range $key, $value := .Values.commonLabels }}
{{ quote $key }}: {{ quote $value }}
{{- end }}
{{- end }}

{{/* Takes a list of the root context and "server", "peer" or "client". */}}
{{- define "synod.secret" -}}
{{ get (first .).Values.tls.secrets (last .) | default (printf "%s-%s-tls" (include "synod.name" (first .)) (last .)) }}
{{- end }}

{{- define "synod.authoritySecret" -}}
{{ .Values.secure.authoritySecret | default (printf "%s-authority" (include "synod.name" .)) }}
{{- end }}

{{/* What the pods of the nodes and of the job have in common. */}}
{{- define "synod.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
securityContext:
  runAsNonRoot: true
  {{- $user := .Values.user | default dict }}
  {{- if not $user.assignedByPlatform }}
  runAsUser: {{ dig "id" 10001 $user | int64 }}
  runAsGroup: {{ dig "groupId" 10001 $user | int64 }}
  fsGroup: {{ dig "groupId" 10001 $user | int64 }}
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "synod.container" -}}
{{- $repository := required "set image.repository to where you have pushed the image" .Values.image.repository -}}
image: {{ printf "%s:%s" $repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy | quote }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "synod.serviceAccount" -}}
{{- with .Values.serviceAccount }}{{ .name | default (ternary (include "synod.name" $) "" (eq true .create)) }}{{ end -}}
{{- end }}

{{/* The controller replaces pods from the highest ordinal down, and ignores the state of the lower ones. */}}
{{- define "synod.refuseUnsafeUpdate" -}}
{{- $name := include "synod.name" . }}
{{- $down := "" }}
{{- range until (int .Values.replicas) }}
{{- $pod := lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .) }}
{{- $isReady := false }}
{{- range dig "status" "conditions" list $pod }}
{{- if and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp) }}{{ $isReady = true }}{{ end }}
{{- end }}
{{- if not $isReady }}
{{- $down = printf "%s-%d" $name . }}
{{- else if $down }}
{{- fail (printf "%s is not ready, and a rolling update would stop another pod first; wait for it, or upgrade with updateStrategy=OnDelete and delete %s" $down $down) }}
{{- end }}
{{- end }}
{{- end }}
