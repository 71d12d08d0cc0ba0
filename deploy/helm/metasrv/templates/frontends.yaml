{{- define "metasrv.frontendContainer" -}}
{{- $values := include "metasrv.nodeValues" (list . "frontends") | fromJson }}
{{- range $field, $value := pick $values "command" "args" "livenessProbe" "readinessProbe" }}
{{- if $value }}
{{ $field }}: {{ toJson $value }}
{{- end }}
{{- end }}
env:
  {{- include "metasrv.nodeEnv" . | nindent 2 }}
  - {name: METASRV_NODE_LABELS, value: zone=$(POD_ZONE)}
ports:
  {{- range $name, $port := $values.ports }}
  - {name: {{ $name }}, containerPort: {{ $port }}}
  {{- else }}
  {{- fail "frontends.enabled needs frontends.ports, such as {http: 4000}" }}
  {{- end }}
{{- end }}

{{- $values := include "metasrv.nodeValues" (list . "frontends") | fromJson }}
{{- $selector := include "metasrv.selector" (list . "frontends") }}
{{- $metadata := include "metasrv.metadata" (list . "-frontends" "frontends") | nindent 2 }}
{{- if $values.enabled }}
apiVersion: apps/v1
kind: Deployment
metadata: {{- $metadata }}
spec:
  replicas: {{ $values.replicas }}
  strategy:
    # With a pod on each machine, required anti-affinity leaves no room for a further pod.
    rollingUpdate: {maxSurge: 1, maxUnavailable: {{ ternary 1 0 (eq $values.antiAffinity "required") }}}
  selector: {matchLabels: {{ $selector }}}
  template: {{- include "metasrv.pod" (dict "root" . "component" "frontends" "role" "frontend" "values" $values
    "container" (include "metasrv.frontendContainer" . | fromYaml)) | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata: {{- $metadata }}
spec:
  type: {{ $values.serviceType }}
  selector: {{ $selector }}
  ports:
    {{- range $name, $port := $values.ports }}
    - {name: {{ $name }}, port: {{ $port }}}
    {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- $metadata }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {matchLabels: {{ $selector }}}
---
{{ include "metasrv.serviceAccount" (list . "frontends") }}
{{- end }}
