{{- if (.Values.backup).claimName }}
{{- $name := include "oxkeeper.name" . -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  # The name of a CronJob has at most 52 characters.
  name: {{ trunc 45 $name }}-backup
  labels: {{- include "oxkeeper.labels" . | nindent 4 }}
spec:
  schedule: {{ .Values.backup.schedule | default "@hourly" | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      # A run that hangs would block all later ones.
      activeDeadlineSeconds: {{ .Values.backup.deadlineSeconds | default 7200 | int }}
      template:
        metadata: {{- include "oxkeeper.jobMetadata" . | nindent 10 }}
        spec:
          restartPolicy: Never
          {{- include "oxkeeper.pod" . | nindent 10 }}
            - {name: data, persistentVolumeClaim: {claimName: data-{{ $name }}-0}}
            - {name: backup, persistentVolumeClaim: {claimName: {{ .Values.backup.claimName | quote }}}}
          # Only pods on one node can share a ReadWriteOnce volume.
          affinity:
            podAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                - topologyKey: kubernetes.io/hostname
                  labelSelector:
                    matchLabels: {statefulset.kubernetes.io/pod-name: {{ $name }}-0}
          containers:
            - name: backup
              command: [bash, /chart/backup.sh, {{ .Values.backup.keep | default 24 | quote }}]
              {{- include "oxkeeper.container" . | nindent 14 }}
                - {name: data, mountPath: /data}
                - {name: backup, mountPath: /backup}
              resources: {{ .Values.backup.resources | default .Values.resources | toJson }}
{{- end }}
