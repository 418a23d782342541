{{- $given := .Values.tls.secrets | values | compact | len }}
{{- if has $given (list 1 2) }}{{ fail "set all of tls.secrets, or none" }}{{ end }}
{{- if and .Values.tls.enabled (eq $given 0) (not (.Values.secure).enabled) }}
{{- $name := include "synod.name" . }}
{{- $namespace := .Release.Namespace }}

{{- /* An upgrade keeps the existing certificates. */}}
{{- $secrets := dict }}
{{- range list "server" "peer" "client" }}
{{- $secret := lookup "v1" "Secret" $namespace (include "synod.secret" (list $ .)) }}
{{- if $secret }}{{ $_ := set $secrets . $secret.data }}{{ end }}
{{- end }}
{{- if has (len $secrets) (list 1 2) }}
{{- fail "a generated TLS secret is missing: restore it, or delete all three, upgrade, and then delete all pods" }}
{{- end }}

{{- if not $secrets }}
{{- $days := 3650 }}
{{- $pods := printf "*.%s" (include "synod.domain" .) }}
{{- $service := printf "%s.%s" $name $namespace }}
{{- $hosts := list $pods "localhost" $name $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service .Values.clusterDomain) }}
{{- /* Peers have their own CA, so that a client's certificate does not open the peer port. */}}
{{- $ca := genCA "synod-ca" $days }}
{{- $peerCa := genCA "synod-peer-ca" $days }}
{{- $certificates := dict
  "server" (genSignedCert "synod-server" (list "127.0.0.1") $hosts $days $ca)
  "peer" (genSignedCert "synod-peer" nil (list $pods) $days $peerCa)
  "client" (genSignedCert "root" nil nil $days $ca) }}
{{- range $role, $certificate := $certificates }}
{{- $issuer := ternary $peerCa $ca (eq $role "peer") }}
{{- /* Without --client-ca, nodes verify each other with the CA in their own chain. */}}
{{- $chain := print $certificate.Cert $issuer.Cert }}
{{- $_ := set $secrets $role (dict "ca.crt" (b64enc $issuer.Cert) "tls.crt" (b64enc $chain) "tls.key" (b64enc $certificate.Key)) }}
{{- end }}
{{- end }}

{{- range $role, $data := $secrets }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ include "synod.secret" (list $ $role) }}
  namespace: {{ quote $namespace }}
  labels: {{- include "synod.labels" $ | nindent 4 }}
  annotations:
    # Like the volumes, they outlive `helm uninstall`.
    helm.sh/resource-policy: keep
data: {{- toYaml $data | nindent 2 }}
{{- end }}
{{- end }}
