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

{{/*
The replicas of the Deployment, or nothing. An autoscaler's number wins over the values. Server-side
apply must leave it out once the autoscaler owns it, while other ways of applying would reset it then.
*/}}
{{- define "metasrv.frontendReplicas" -}}
{{- $name := printf "%s-frontends" (include "metasrv.name" .) }}
{{- $replicas := .Values.frontends.replicas }}
{{- $installed := lookup "apps/v1" "Deployment" .Release.Namespace $name }}
{{- if and $installed (not (kindIs "invalid" $replicas)) }}
{{- range (lookup "autoscaling/v2" "HorizontalPodAutoscaler" .Release.Namespace "").items }}
{{- if and (eq .spec.scaleTargetRef.kind "Deployment") (eq .spec.scaleTargetRef.name $name) }}
{{- $owners := toJson $installed.metadata.managedFields }}
{{- $serverSide := contains `"operation":"Apply"` $owners }}
{{- $hasScaled := contains `"subresource":"scale"` $owners }}
{{- $replicas = ternary nil $installed.spec.replicas (and $serverSide $hasScaled) }}
{{- end }}
{{- end }}
{{- end }}
{{- if not (kindIs "invalid" $replicas) }}{{ int $replicas }}{{ end }}
{{- end }}

{{- $values := include "metasrv.nodeValues" (list . "frontends") | fromJson }}
{{- $selector := include "metasrv.selector" (list . "frontends") }}
{{- $metadata := include "metasrv.metadata" (list . "-frontends" "frontends") | nindent 2 }}
{{- if $values.enabled }}
apiVersion: apps/v1
kind: Deployment
metadata: {{- $metadata }}
spec:
  {{- with include "metasrv.frontendReplicas" . }}
  replicas: {{ . }}
  {{- end }}
  strategy:
    # With a pod on each machine, required anti-affinity leaves no room for a further pod.
    rollingUpdate: {maxSurge: 1, maxUnavailable: {{ ternary 1 0 (eq $values.antiAffinity "required") }}}
  selector: {matchLabels: {{ $selector }}}
  template: {{- include "metasrv.pod" (dict "root" . "component" "frontends" "role" "frontend" "values" $values
    "container" (include "metasrv.frontendContainer" . | fromYaml)) | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata: {{- include "metasrv.serviceMetadata" (list . "-frontends" $values.serviceAnnotations "frontends") | nindent 2 }}
spec:
  type: {{ $values.serviceType }}
  selector: {{ $selector }}
  ports:
    {{- range $name, $port := $values.ports }}
    {{- /* With certificates, any port may use TLS. A mesh passes tcp on unread. */}}
    - {{ include "metasrv.servicePort" (list $name $port (dig "appProtocols" $name (ternary "tcp" "" $.Values.tls.enabled) $values)) }}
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
