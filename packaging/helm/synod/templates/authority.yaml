{{- if (.Values.secure).enabled }}
{{- if or (not .Values.tls.enabled) (.Values.tls.secrets | values | compact) .Values.rootPasswordSecret }}
{{- fail "secure.enabled cannot be used with tls.enabled=false, tls.secrets or rootPasswordSecret" }}
{{- end }}
{{- if not .Values.secure.authoritySecret }}
{{- $name := include "synod.authoritySecret" . }}
{{- $key := lookup "v1" "Secret" .Release.Namespace $name | dig "data" "authority.key" "" }}
{{- if and (not $key) (lookup "apps/v1" "StatefulSet" .Release.Namespace (include "synod.name" .)) }}
{{- fail (printf "the secret %s is missing: restore it; secure.enabled cannot be set after the installation" $name) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "synod.labels" . | nindent 4 }}
  annotations:
    # Like the volumes, it outlives `helm uninstall`.
    helm.sh/resource-policy: keep
data:
  authority.key: {{ $key | default (genPrivateKey "ecdsa" | b64enc) }}
{{- end }}
{{- end }}
