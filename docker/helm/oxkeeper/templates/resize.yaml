{{- /* Voters leave before their pods are deleted, and join after their pods have caught up. */ -}}
{{- range $step, $hooks := dict "shrink" "pre-upgrade,pre-rollback" "grow" "post-install,post-upgrade,post-rollback" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "oxkeeper.name" $ }}-{{ $step }}
  labels: {{- include "oxkeeper.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $hooks }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{- include "oxkeeper.labels" $ | nindent 8 }}
    spec:
      restartPolicy: Never
      {{- include "oxkeeper.pod" $ | nindent 6 }}
      containers:
        - name: resize
          command: [bash, /chart/resize.sh, {{ $step }}, {{ $.Values.replicas | quote }}]
          {{- include "oxkeeper.container" $ | nindent 10 }}
          resources: {requests: {cpu: 50m, memory: 32Mi}, limits: {memory: 128Mi}}
{{- end }}
