{{- $restore := .Values.restore | default dict }}
{{- if $restore.backup }}
{{- $name := include "oxkeeper.name" . }}
{{- $isOwnData := hasPrefix "/data" $restore.backup }}
{{- if not (or $isOwnData (.Values.backup).claimName) }}
{{- fail "restore.backup needs backup.claimName, the volume that has the backups" }}
{{- end }}
{{- range $key := list "selfHealing.enabled" "statusReport.enabled" }}
{{- if eq "false" (get ($.Values.config | default dict) $key | toString) }}
{{- fail (printf "a restore needs %s=true in config" $key) }}
{{- end }}
{{- end }}
{{- /* The script is inline, because before an upgrade the ConfigMap is that of the previous release, or absent. */}}
{{- $script := .Files.Get "scripts/restore.sh" | replace ". /chart/ensemble.sh" (.Files.Get "scripts/ensemble.sh") }}
{{- range $step, $hooks := dict "check" "pre-install,pre-upgrade" "restore" "post-install,post-upgrade" "rollback" "pre-rollback" }}
{{- $job := dict "Values" $.Values "Release" $.Release "beforeInstall" (ne $step "restore") }}
{{- $hasData := or (eq $step "restore") (and (eq $step "check") $isOwnData) }}
{{- $hasBackups := and (ne $step "rollback") (not $isOwnData) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  # The name of a Job has at most 63 characters.
  name: {{ eq $step "restore" | ternary (printf "%s-restore" $name) (printf "%s-restore-%s" (trunc 46 $name) $step) }}
  labels: {{- include "oxkeeper.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $hooks }}
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-succeeded,hook-failed
spec:
  {{- include "oxkeeper.shortLivedJob" $ | nindent 2 }}
  template:
    metadata: {{- include "oxkeeper.jobMetadata" $ | nindent 6 }}
    spec:
      restartPolicy: Never
      {{- include "oxkeeper.pod" $job | nindent 6 }}
        - {name: restore-check, emptyDir: {}}
        {{- if $hasBackups }}
        - {name: backup, persistentVolumeClaim: {claimName: {{ $.Values.backup.claimName | quote }}}}
        {{- end }}
        {{- if $hasData }}
        - {name: data, persistentVolumeClaim: {claimName: data-{{ $name }}-0}}
      {{- include "oxkeeper.besidePod0" $ | nindent 6 }}
        {{- end }}
      containers:
        - name: restore
          command: {{ list "bash" "-c" $script "restore.sh" $step (include "oxkeeper.config" $) $restore.backup ($restore.until | default "") | toJson }}
          {{- include "oxkeeper.container" $job | nindent 10 }}
            - {name: restore-check, mountPath: /restore-check}
            {{- if $hasBackups }}
            - {name: backup, mountPath: /backup, readOnly: true}
            {{- end }}
            {{- if $hasData }}
            - {name: data, mountPath: /data}
            {{- end }}
          resources: {{ ($.Values.backup).resources | default $.Values.resources | toJson }}
{{- end }}
{{- else if $restore.until }}
{{- /* A forgotten value would apply to the next restore. */}}
{{- fail "restore.until is set without restore.backup: set both, or clear both" }}
{{- end }}
