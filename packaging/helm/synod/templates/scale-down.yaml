{{- /* Drains and removes members while their pods still run. If it fails, Helm stops no pod. */}}
{{- if gt (int .Values.replicas) 1 }}
{{- $name := include "synod.name" . }}
{{- $domain := include "synod.domain" . }}
{{- $endpoints := list }}
{{- range until (include "synod.initialMembers" . | int) }}
{{- $endpoints = append $endpoints (printf "%s://%s-%d.%s:2379" (include "synod.scheme" $) $name . $domain) }}
{{- end }}
{{- /* A rollback does not render again, and `helm template` cannot look anything up. */}}
{{- $current := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $mayShrink := or (not $current) (gt (dig "spec" "replicas" 0 $current | int) (int .Values.replicas)) }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "synod.name" . }}-scale-down
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "synod.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-rollback{{ if $mayShrink }},pre-upgrade{{ end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 3
  template:
    metadata:
      labels: {{- merge (include "synod.labels" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
    spec:
      {{- include "synod.pod" . | nindent 6 }}
      {{- /* An account that the chart creates may not exist yet. */}}
      {{- if and (.Values.serviceAccount).name (not .Values.serviceAccount.create) }}
      serviceAccountName: {{ quote .Values.serviceAccount.name }}
      {{- end }}
      restartPolicy: Never
      containers:
        - name: remove-members
          {{- include "synod.container" . | nindent 10 }}
          command:
            - sh
            - -c
            - | {{- .Files.Get "remove-members.sh" | trim | nindent 14 }}
            - remove-members.sh
          args: {{ list $name $domain .Values.replicas .Values.allowScaleDown | toStrings | toJson }}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
          env:
            - {name: SYNOD_ENDPOINTS, value: {{ join "," $endpoints | quote }}}
            {{- with .Values.rootPasswordSecret }}
            - {name: SYNOD_USER, value: root}
            - name: SYNOD_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ quote . }}, key: password, optional: true}}
            {{- end }}
      {{- if (.Values.secure).enabled }}
            - {name: SYNOD_CLIENT_CONFIG, value: /etc/synod/client/config.toml}
          volumeMounts:
            - {name: client, mountPath: /etc/synod/client, readOnly: true}
      volumes:
        - name: client
          # The operator creates it. Without it, the job passes only if there is no pod to remove.
          secret: {optional: true, secretName: {{ $name }}-root, defaultMode: 0440}
      {{- else if .Values.tls.enabled }}
            - {name: SYNOD_CACERT, value: /etc/synod/client/ca.crt}
            - {name: SYNOD_CERT, value: /etc/synod/client/tls.crt}
            - {name: SYNOD_KEY, value: /etc/synod/client/tls.key}
          volumeMounts:
            - {name: client, mountPath: /etc/synod/client, readOnly: true}
      volumes:
        - name: client
          # It does not exist before the first start.
          secret: {optional: true, secretName: {{ include "synod.secret" (list . "client") | quote }}, defaultMode: 0440}
      {{- end }}
{{- end }}
