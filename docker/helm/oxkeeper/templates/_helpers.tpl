{{- define "oxkeeper.name" -}}
{{- (contains "oxkeeper" .Release.Name) | ternary .Release.Name (printf "%s-oxkeeper" .Release.Name) | trunc 50 | trimSuffix "-" -}}
{{- end }}

{{- define "oxkeeper.labels" -}}
app.kubernetes.io/name: oxkeeper
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Selects the members, and not the pods of the resize jobs. */}}
{{- define "oxkeeper.memberLabels" -}}
{{ include "oxkeeper.labels" . }}
app.kubernetes.io/component: member
{{- end }}

{{- define "oxkeeper.clientPort" -}}
{{ if .Values.tls.secretName }}2281{{ else }}2181{{ end }}
{{- end }}

{{/* The static part of zoo.cfg. It does not depend on the number of replicas. */}}
{{- define "oxkeeper.config" -}}
dataDir=/data
reconfigEnabled=true
standaloneEnabled=false
quorumListenOnAllIPs=true
metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
metricsProvider.httpPort=7000
{{- with .Values.tls }}
{{- if .secretName }}
secureClientPort=2281
ssl.clientAuth={{ .clientAuth }}
ssl.keyStore.location=/tls/keystore.pem
ssl.trustStore.location=/tls/truststore.pem
sslQuorum=true
sslQuorumReloadCertFiles=true
ssl.quorum.keyStore.location=/tls/keystore.pem
ssl.quorum.trustStore.location=/tls/truststore.pem
{{- end }}
{{- end }}
{{- range $key, $value := .Values.config }}
{{- /* Helm would print a large number with an exponent. */}}
{{ $key }}={{ kindIs "float64" $value | ternary (toJson $value) $value }}
{{- end }}
{{- end }}

{{/* What the members and the jobs have in common. */}}
{{- define "oxkeeper.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
volumes:
  - {name: chart, configMap: {name: {{ include "oxkeeper.name" . }}}}
  - {name: conf, emptyDir: {}}
  {{- if .Values.tls.secretName }}
  - name: tls
    secret:
      secretName: {{ .Values.tls.secretName | quote }}
      items:
        - {key: {{ .Values.tls.keyStore | quote }}, path: keystore.pem}
        - {key: {{ .Values.tls.trustStore | quote }}, path: truststore.pem}
  {{- end }}
{{- end }}

{{/* Ends with the list of volume mounts, which a member continues. */}}
{{- define "oxkeeper.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
env:
  - {name: ENSEMBLE_NAME, value: {{ include "oxkeeper.name" . | quote }}}
  - {name: ENSEMBLE_DOMAIN, value: "{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}"}
  - {name: ENSEMBLE_PORT, value: {{ include "oxkeeper.clientPort" . | quote }}}
  - name: SUPER_PASSWORD
    valueFrom:
      secretKeyRef: {name: {{ .Values.superUser.secretName | default (include "oxkeeper.name" .) | quote }}, key: password}
  - name: MEMORY_LIMIT_MB
    valueFrom:
      resourceFieldRef: {resource: limits.memory, divisor: 1Mi}
  - {name: MEMORY_BUDGET_PERCENT, value: {{ .Values.memoryBudgetPercent | quote }}}
  - {name: OXKEEPER_LOG_FORMAT, value: json}
  {{- range .Values.env }}
  - {{ toJson . }}
  {{- end }}
volumeMounts:
  - {name: chart, mountPath: /chart}
  - {name: conf, mountPath: /conf}
  {{- if .Values.tls.secretName }}
  - {name: tls, mountPath: /tls}
  {{- end }}
{{- end }}
