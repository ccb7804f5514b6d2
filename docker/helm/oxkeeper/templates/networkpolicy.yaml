{{- with .Values.networkPolicy }}
{{- if .enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "oxkeeper.name" $ }}
  labels: {{- include "oxkeeper.labels" $ | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "oxkeeper.memberLabels" $ | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # Commands under `kubectl exec` use the admin port. The probes come from the pod's node, which no policy blocks.
    - ports: [{port: 2888, protocol: TCP}, {port: 3888, protocol: TCP}, {port: 8080, protocol: TCP}]
      from:
        - podSelector:
            matchLabels: {{- include "oxkeeper.memberLabels" $ | nindent 14 }}
    {{- range $port, $peers := dict (include "oxkeeper.clientPort" $) .clientPeers "7000" .metricsPeers }}
    - ports: [{port: {{ $port }}, protocol: TCP}]
      {{- if $peers }}
      from:
        # The members and the jobs.
        - podSelector:
            matchLabels: {{- include "oxkeeper.labels" $ | nindent 14 }}
        {{- range $peers }}
        - {{ toJson . }}
        {{- end }}
      {{- end }}
    {{- end }}
    {{- range .extraIngress }}
    - {{ toJson . }}
    {{- end }}
{{- end }}
{{- end }}
