{{/* The Secrets of all certificates, with commas. */}}
{{- define "metasrv.certificateSecrets" -}}
{{- $secrets := list }}
{{- range $role, $_ := include "metasrv.certificates" . | fromYaml }}
{{- $secrets = append $secrets (printf "%s-%s-tls" (include "metasrv.name" $) $role) }}
{{- end }}
{{- join "," $secrets }}
{{- end }}

{{/*
The names that the release's members and datanodes may have, with commas. A scale-in and a rollback
need the pods above the wanted number. For very many datanodes it is empty, which allows all names.
*/}}
{{- define "metasrv.podNames" -}}
{{- $name := include "metasrv.name" . }}
{{- $datanodes := include "metasrv.nodeValues" (list . "datanodes") | fromJson }}
{{- $limits := dict $name 16 }}
{{- if $datanodes.enabled }}
{{- $set := printf "%s-datanodes" $name }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $set | dig "spec" "replicas" 0 }}
{{- $_ := set $limits $set (max 128 (mul 2 (max $datanodes.replicas $datanodes.autoscaling.maxReplicas $installed))) }}
{{- end }}
{{- $names := list }}
{{- range $set, $limit := $limits }}
{{- range until (int $limit) }}
{{- $names = append $names (printf "%s-%d" $set .) }}
{{- end }}
{{- end }}
{{- if le (len $names) 600 }}{{ join "," $names }}{{ end }}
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
  - --interval={{ include "metasrv.duration" .Values.controller.interval }}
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
  {{- with .Values.cluster.dropRetention }}
  - --drop-retention={{ include "metasrv.duration" . }}
  {{- end }}
  {{- with .Values.cluster.minInSyncReplicas }}
  - --min-in-sync-replicas={{ . }}
  {{- end }}
  {{- with .Values.cluster.stateQuota }}
  - --state-quota={{ include "metasrv.text" . | nospace }}
  {{- end }}
  {{- if .Values.copyZones }}
  - --copy-zones=app.kubernetes.io/name=metasrv,app.kubernetes.io/instance={{ .Release.Name }}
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
  {{- $pods := include "metasrv.podNames" . }}
  - {apiGroups: [""], resources: [pods], resourceNames: [{{ $pods }}], verbs: [patch, delete]}
  - {apiGroups: [""], resources: [pods/eviction], resourceNames: [{{ $pods }}], verbs: [create]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], resourceNames: [{{ regexReplaceAll "[^,]+" $pods "data-$0" }}], verbs: [patch, delete]}
  # Kubernetes can't limit these verbs to names.
  - {apiGroups: [""], resources: [pods, persistentvolumeclaims], verbs: [list]}
  - {apiGroups: [""], resources: [persistentvolumeclaims, events], verbs: [create]}
  {{- if .Values.copyZones }}
  # The pods of frontends have random names.
  - {apiGroups: [""], resources: [pods], verbs: [patch]}
  {{- end }}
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
{{- if .Values.copyZones }}
{{- $clusterWide := printf "%s-controller.%s" $name .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: {{ $clusterWide }}, labels: {{ include "metasrv.labels" (list . "controller") }}}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: {{ $clusterWide }}, labels: {{ include "metasrv.labels" (list . "controller") }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $clusterWide }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-controller, namespace: {{ quote .Release.Namespace }}}
{{- end }}
