{{- $name := include "oxkeeper.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "oxkeeper.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-headless
  replicas: {{ .Values.replicas }}
  # No pod becomes ready before a quorum is running.
  podManagementPolicy: Parallel
  # Clients of a restarted member have time to reconnect before the next one stops.
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "oxkeeper.memberLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "oxkeeper.memberLabels" . | nindent 8 }}
      annotations:
        checksum/config: {{ print (include "oxkeeper.config" .) (.Files.Get "scripts/start.sh") | sha256sum | quote }}
    spec:
      {{- include "oxkeeper.pod" . | nindent 6 }}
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
                  matchLabels: {{- include "oxkeeper.memberLabels" . | nindent 20 }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "oxkeeper.memberLabels" . | nindent 14 }}
      containers:
        - name: oxkeeper
          command: [bash, /chart/start.sh]
          {{- include "oxkeeper.container" . | nindent 10 }}
            - {name: data, mountPath: /data}
          resources: {{ toJson .Values.resources }}
          ports:
            - {name: client, containerPort: {{ include "oxkeeper.clientPort" . }}}
            - {name: quorum, containerPort: 2888}
            - {name: election, containerPort: 3888}
            - {name: admin, containerPort: 8080}
            - {name: metrics, containerPort: 7000}
          # /livez answers while the data loads, so a large tree needs no longer timeout.
          startupProbe: {httpGet: {path: /livez, port: admin}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 60}
          livenessProbe: {httpGet: {path: /livez, port: admin}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /readyz, port: admin}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 3}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels: {{- include "oxkeeper.labels" . | nindent 10 }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.persistence.size | quote }}}
