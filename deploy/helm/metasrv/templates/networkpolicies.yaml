{{- if .Values.networkPolicy.enabled }}
{{- $release := dict "podSelector" (dict "matchLabels" (dict "app.kubernetes.io/name" "metasrv" "app.kubernetes.io/instance" .Release.Name)) }}
{{- range $component := list "members" "datanodes" "frontends" }}
{{- $selector := include "metasrv.selector" (list $ $component) }}
{{- $clients := get $.Values.networkPolicy (printf "%sClients" (trimSuffix "s" $component)) | default list }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "metasrv.metadata" (list $ (printf "-%s" $component) $component) | nindent 2 }}
spec:
  podSelector: {matchLabels: {{ $selector }}}
  policyTypes: [Ingress]
  ingress:
    - from: {{ prepend $clients $release | toJson }}
      {{- if eq $component "members" }}
      ports: [{port: 3002}, {port: 3004}]
    - from: [{podSelector: {matchLabels: {{ $selector }}}}]
      ports: [{port: 3003}]
      {{- end }}
{{- end }}
{{- end }}
