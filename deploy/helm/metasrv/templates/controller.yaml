{{/* The Secrets of all certificates, with commas. */}}
{{- define "metasrv.certificateSecrets" -}}
{{- $secrets := list }}
{{- range $role, $_ := include "metasrv.certificates" . | fromYaml }}
{{- $secrets = append $secrets (printf "%s-%s-tls" (include "metasrv.name" $) $role) }}
{{- end }}
{{- join "," $secrets }}
{{- end }}

{{- define "metasrv.controllerContainer" -}}
{{- $name := include "metasrv.name" . }}
{{- $datanodes := include "metasrv.nodeValues" (list . "datanodes") | fromJson }}
command: [metasrv-controller]
args:
  - --namespace={{ .Release.Namespace }}
  - --name={{ $name }}
  - --revision={{ include "metasrv.revision" . }}
  - --endpoints={{ $name }}.{{ .Release.Namespace }}.svc:3002
  - --interval={{ .Values.controller.interval }}
  - --http-addr=:8080
  - --members={{ .Values.members.replicas }}
  {{- if $datanodes.enabled }}
  - --datanodes={{ $datanodes.replicas }}
  {{- with $datanodes.autoscaling }}
  {{- if .enabled }}
  {{- if gt .minReplicas .maxReplicas }}
  {{- fail "datanodes.autoscaling.minReplicas is above maxReplicas" }}
  {{- end }}
  - --min-datanodes={{ .minReplicas }}
  - --max-datanodes={{ .maxReplicas }}
  {{- end }}
  {{- end }}
  {{- end }}
  {{- range $setting, $value := .Values.cluster }}
  {{- if $value }}
  - --{{ kebabcase $setting }}={{ $value }}
  {{- end }}
  {{- end }}
  {{- if .Values.restore.from }}
  - --restore-key={{ include "metasrv.restoreKey" . }}
  {{- end }}
  {{- if .Values.tls.enabled }}
  - --client-secret={{ $name }}-operator-tls
  {{- if eq .Values.tls.issuer "controller" }}
  - --ca-secret={{ $name }}-ca
  - --issue-secrets={{ include "metasrv.certificateSecrets" . }}
  {{- end }}
  {{- end }}
ports:
  - {name: probes, containerPort: 8080}
livenessProbe:
  httpGet: {path: /livez, port: probes}
  timeoutSeconds: 5
  failureThreshold: 6
# The controller is ready once the cluster matches the values. So "helm --wait" waits for that.
readinessProbe:
  httpGet: {path: /readyz, port: probes}
  periodSeconds: 2
{{- end }}

{{- $name := include "metasrv.name" . }}
{{- $metadata := include "metasrv.metadata" (list . "-controller" "controller") | nindent 2 }}
apiVersion: apps/v1
kind: Deployment
metadata: {{- $metadata }}
spec:
  replicas: 1
  strategy: {type: Recreate}
  # A drain can take hours.
  progressDeadlineSeconds: 86400
  selector: {matchLabels: {{ include "metasrv.selector" (list . "controller") }}}
  template: {{- include "metasrv.pod" (dict "root" . "component" "controller" "values" .Values.controller
    "container" (include "metasrv.controllerContainer" . | fromYaml)) | nindent 4 }}
---
# The controller writes the id of the cluster here, and what it does or waits for.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "metasrv.metadata" (list . "-status" "controller") | nindent 2 }}
---
{{ include "metasrv.serviceAccount" (list . "controller") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- $metadata }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}, {{ $name }}-datanodes], verbs: [get, patch]}
  - {apiGroups: [""], resources: [pods, persistentvolumeclaims], verbs: [get, list, patch, delete]}
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}-status], verbs: [get, patch]}
  {{- if and .Values.tls.enabled (eq .Values.tls.issuer "controller") }}
  - {apiGroups: [""], resources: [secrets], resourceNames: [{{ $name }}-ca,{{ include "metasrv.certificateSecrets" . }}], verbs: [get, patch]}
  {{- else if .Values.tls.enabled }}
  - {apiGroups: [""], resources: [secrets], resourceNames: [{{ $name }}-operator-tls], verbs: [get]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-controller}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-controller, namespace: {{ quote .Release.Namespace }}}
