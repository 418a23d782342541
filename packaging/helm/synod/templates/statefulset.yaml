{{- $name := include "synod.name" . }}
{{- $domain := include "synod.domain" . }}
{{- $scheme := include "synod.scheme" . }}
{{- $members := list }}
{{- range until (include "synod.initialMembers" . | int) }}
{{- $members = append $members (printf "%s-%d=%s://%s-%d.%s:2380" $name . $scheme $name . $domain) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "synod.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "synod.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-peers
  # No pod is ready before a majority runs.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.minReadySeconds }}
  {{- if eq (.Values.updateStrategy | default "") "OnDelete" }}
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  {{- else }}
  {{- if .Release.IsUpgrade }}{{ include "synod.refuseUnsafeUpdate" . }}{{ end }}
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  {{- end }}
  selector:
    matchLabels: {{- include "synod.selector" . | nindent 6 }}
  template:
    metadata:
      {{- $selector := include "synod.selector" . | fromYaml }}
      labels: {{- merge dict $selector (.Values.podLabels | default dict) (.Values.commonLabels | default dict) | toYaml | nindent 8 }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "synod.pod" . | nindent 6 }}
      {{- with include "synod.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- if gt (len $members) 1 }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds | default 604800 | int64 }}
      {{- end }}
      {{- $zoneLabel := (.Values.zones).label | default "topology.kubernetes.io/zone" }}
      {{- $spread := .Values.topologySpreadConstraints | default list }}
      {{- if (.Values.zones).enabled }}
      {{- $spread = append $spread (dict "maxSkew" 1 "topologyKey" $zoneLabel "whenUnsatisfiable" "DoNotSchedule" "labelSelector" (dict "matchLabels" $selector)) }}
      {{- end }}
      topologySpreadConstraints: {{ toJson $spread }}
      {{- if .Values.affinity }}
      affinity: {{ toJson .Values.affinity }}
      {{- else }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "synod.selector" . | nindent 20 }}
      {{- end }}
      containers:
        - name: synod
          {{- include "synod.container" . | nindent 10 }}
          args:
            - server
            - --name=$(POD_NAME)
            - --data=/var/lib/synod
            - --initial-cluster={{ join "," $members }}
            {{- if eq (len $members) 1 }}
            # Its own token, so that its volume cannot be used in a cluster of the same name.
            - --initial-cluster-token=single.{{ $domain }}
            {{- else }}
            - --initial-cluster-token={{ $domain }}
            - --auto-join
            {{- end }}
            - --listen-client={{ $scheme }}://0.0.0.0:2379
            - --listen-peer={{ $scheme }}://0.0.0.0:2380
            - --listen-metrics=http://0.0.0.0:2381
            - --advertise-client={{ $scheme }}://$(POD_NAME).{{ $domain }}:2379
            - --advertise-peer={{ $scheme }}://$(POD_NAME).{{ $domain }}:2380
            {{- range $protocol, $port := .Values.ports }}
            - --listen-{{ $protocol }}=0.0.0.0:{{ $port }}
            {{- if eq $protocol "s3" }}
            {{- $service := printf "%s.%s" (include "synod.name" $) $.Release.Namespace }}
            - --s3-domains={{ concat (list $service (print $service ".svc") (print $service ".svc." $.Values.clusterDomain)) $.Values.s3Domains | join "," }}
            {{- end }}
            {{- if has $protocol (list "redis" "kafka") }}
            - --advertise-{{ $protocol }}=$(POD_NAME).{{ $domain }}:{{ $port }}
            {{- end }}
            {{- end }}
            {{- if (.Values.secure).enabled }}
            {{- $service := printf "%s.%s" $name .Release.Namespace }}
            - --authority-key=/etc/synod/authority/authority.key
            - --cert-hosts={{ $name }},{{ $service }},{{ $service }}.svc,{{ $service }}.svc.{{ .Values.clusterDomain }}
            {{- else if .Values.tls.enabled }}
            - --cert=/etc/synod/server/tls.crt
            - --key=/etc/synod/server/tls.key
            {{- if .Values.tls.clientAuth }}
            - --client-ca=/etc/synod/server/ca.crt
            {{- end }}
            - --peer-cert=/etc/synod/peer/tls.crt
            - --peer-key=/etc/synod/peer/tls.key
            - --peer-ca=/etc/synod/peer/ca.crt
            {{- else }}
            - --insecure
            {{- end }}
            - --jobs={{ .Values.jobs }}
            {{- with .Values.keepHistory }}
            - {{ printf "--keep-history=%s" . | quote }}
            {{- end }}
            {{- with (.Values.backups).to }}
            - {{ printf "--backup-to=%s" . | quote }}
            {{- with $.Values.backups.recoveryWindow }}
            - {{ printf "--recovery-window=%s" . | quote }}
            {{- end }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- if (.Values.zones).enabled }}
            - name: SYNOD_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ $zoneLabel }}']"}}
            {{- end }}
            {{- if (.Values.secure).enabled }}
            # For commands in `kubectl exec`.
            - {name: SYNOD_CLIENT_CONFIG, value: /var/lib/synod/pki/client/config.toml}
            {{- else if .Values.tls.enabled }}
            # For commands in `kubectl exec`.
            - {name: SYNOD_ENDPOINTS, value: "https://$(POD_NAME).{{ $domain }}:2379"}
            - {name: SYNOD_CACERT, value: /etc/synod/server/ca.crt}
            - {name: SYNOD_CERT, value: /etc/synod/server/tls.crt}
            - {name: SYNOD_KEY, value: /etc/synod/server/tls.key}
            {{- end }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
            {{- range $protocol, $port := .Values.ports }}
            - {name: {{ $protocol }}, containerPort: {{ $port }}}
            {{- end }}
          {{- if gt (len $members) 1 }}
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - | {{- .Files.Get "pre-stop.sh" | trim | nindent 20 }}
                  - pre-stop.sh
                  - {{ $domain }}
                  - {{ quote .Values.clusterDomain }}
          {{- end }}
          # /metrics needs the node's event loop, but no quorum. A restart would not restore a quorum.
          startupProbe:
            httpGet: {path: /metrics, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 360
            # A node that hangs is in no majority, and cannot answer the preStop hook.
            terminationGracePeriodSeconds: 30
          livenessProbe:
            httpGet: {path: /metrics, port: metrics}
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 9
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/synod}
            - {name: tmp, mountPath: /tmp}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
            {{- if (.Values.secure).enabled }}
            - {name: authority, mountPath: /etc/synod/authority, readOnly: true}
            {{- else if .Values.tls.enabled }}
            - {name: server, mountPath: /etc/synod/server, readOnly: true}
            - {name: peer, mountPath: /etc/synod/peer, readOnly: true}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
        {{- if (.Values.secure).enabled }}
        - name: authority
          secret: {secretName: {{ include "synod.authoritySecret" . | quote }}, defaultMode: 0440}
        {{- else if .Values.tls.enabled }}
        {{- range list "server" "peer" }}
        - name: {{ . }}
          secret: {secretName: {{ include "synod.secret" (list $ .) | quote }}, defaultMode: 0440}
        {{- end }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
        annotations:
          # Kubernetes rejects changes here, and so an upgrade that would split or disconnect the cluster.
          synod/initial-cluster: {{ join "," $members | quote }}
          {{- if (.Values.secure).enabled }}
          synod/secure: "true"
          {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size | quote }}
