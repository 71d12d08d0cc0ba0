{{- define "metasrv.memberSettings" -}}
{{- $name := include "metasrv.name" . }}
{{- $hosts := list (include "metasrv.hosts" (list . $name)) (include "metasrv.hosts" (list . (printf "%s-members" $name))) }}
grpc-addr: 0.0.0.0:3002
raft-addr: 0.0.0.0:3003
http-addr: 0.0.0.0:3004
# A folder below the volume, which may have files of its own, such as lost+found.
data-dir: /var/lib/metasrv/data
initial-cluster-state: auto
peers: {{ include "metasrv.memberDomain" . }}:3003
replace-lost-member: {{ .Values.members.replaceLost }}
http-allowed-hosts: {{ concat $hosts .Values.members.hosts | join "," | quote }}
{{- if .Values.tls.enabled }}
auth: true
{{- range list "" "peer-" }}
{{ . }}cert-file: /etc/metasrv-tls/tls.crt
{{ . }}key-file: /etc/metasrv-tls/tls.key
{{ . }}trusted-ca-file: /etc/metasrv-tls/ca.crt
{{- end }}
{{- else }}
insecure: true
# The gRPC port admits the same callers.
http-allow-unauthenticated: true
{{- end }}
{{- with .Values.backup }}
{{- if or .to .existingClaim }}
backup-to: {{ .to | default "/backups" | quote }}
backup-interval: {{ include "metasrv.duration" .interval }}
backup-retain: {{ .retain }}
{{- end }}
{{- if .instanceRole }}
backup-instance-role: true
{{- end }}
{{- end }}
{{- with .Values.restore }}
{{- if .from }}
restore-from: {{ quote .from }}
restore-id: {{ toJson .id }}
{{- end }}
{{- if .clusterID }}
expect-cluster-id: {{ quote .clusterID }}
{{- end }}
{{- end }}
{{- end }}

{{- define "metasrv.memberContainer" -}}
{{- $name := include "metasrv.name" . }}
{{- $scheme := ternary "HTTPS" "HTTP" .Values.tls.enabled }}
{{- if .Values.members.paused }}
# The image has no sleep. This command waits for a member in its own pod, which never starts.
command: [metactl, status, --wait, 168h]
{{- else }}
command: [metasrv, server]
livenessProbe:
  httpGet: {path: /livez, port: http, scheme: {{ $scheme }}}
  timeoutSeconds: 5
  failureThreshold: 6
{{- end }}
{{- with .Values.backup.credentialsSecret }}
envFrom:
  - secretRef: {name: {{ quote . }}}
{{- end }}
env:
  # Only members without data read this list, so its change needs no rollout.
  - {name: METASRV_INITIAL_CLUSTER, valueFrom: {configMapKeyRef: {name: {{ $name }}-members, key: METASRV_INITIAL_CLUSTER}}}
  - {name: METASRV_MEMBER_ID, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
  - {name: METASRV_ADVERTISE_RAFT_ADDR, value: "$(METASRV_MEMBER_ID).{{ include "metasrv.memberDomain" . }}:3003"}
  - {name: METASRV_ADVERTISE_GRPC_ADDR, value: "$(METASRV_MEMBER_ID).{{ include "metasrv.memberDomain" . }}:3002"}
  {{- if not (get .Values.members.settings "zone") }}
  - {name: METASRV_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
  {{- end }}
  # Once the controller has written these keys, they win over the settings.
  - name: METASRV_EXPECT_CLUSTER_ID
    valueFrom: {configMapKeyRef: {name: {{ $name }}-status, key: cluster-id, optional: true}}
  {{- if .Values.restore.from }}
  - name: METASRV_RESTORE_FROM
    valueFrom: {configMapKeyRef: {name: {{ $name }}-status, key: {{ include "metasrv.restoreKey" . }}, optional: true}}
  {{- end }}
  {{- if .Values.tls.enabled }}
  - {name: METACTL_CACERT, value: /etc/metactl-tls/ca.crt}
  - {name: METACTL_CERT, value: /etc/metactl-tls/tls.crt}
  - {name: METACTL_KEY, value: /etc/metactl-tls/tls.key}
  {{- end }}
ports:
  - {name: grpc, containerPort: 3002}
  - {name: raft, containerPort: 3003}
  - {name: http, containerPort: 3004}
readinessProbe:
  httpGet: {path: /readyz, port: http, scheme: {{ $scheme }}}
  periodSeconds: 2
  timeoutSeconds: 2
  failureThreshold: 2
volumeMounts:
  - {name: data, mountPath: /var/lib/metasrv}
  {{- if .Values.tls.enabled }}
  - {name: admin-tls, mountPath: /etc/metactl-tls, readOnly: true}
  {{- end }}
  {{- if .Values.backup.existingClaim }}
  - {name: backups, mountPath: /backups}
  {{- end }}
{{- end }}

{{/* The variables that the sources in a list of envFrom define, with spaces, as far as they can be read. */}}
{{- define "metasrv.sourcedNames" -}}
{{- $namespace := (first .).Release.Namespace }}
{{- range $source := last . }}
{{- range $field, $kind := dict "configMapRef" "ConfigMap" "secretRef" "Secret" }}
{{- with get $source $field }}
{{- range $key, $_ := (lookup "v1" $kind $namespace .name).data }}{{ $source.prefix | default "" }}{{ $key }} {{ end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- $name := include "metasrv.name" . }}
{{- $settings := include "metasrv.memberSettings" . | fromYaml }}
{{- range $flag, $value := .Values.members.settings }}
{{- if not (kindIs "invalid" $value) }}
{{- $_ := set $settings $flag $value }}
{{- end }}
{{- end }}
{{- $variables := dict }}
{{- range $flag, $value := $settings }}
{{- $_ := set $variables (printf "METASRV_%s" ($flag | replace "-" "_" | upper)) (include "metasrv.text" $value) }}
{{- end }}

{{- /*
The settings are part of the pod template, so that a container which restarts keeps those of its
revision. They yield to all other variables.
*/}}
{{- $container := include "metasrv.memberContainer" . | fromYaml }}
{{- $sources := $container.envFrom | default list }}
{{- $defined := print (include "metasrv.envNames" (concat $container.env (.Values.members.env | default list)))
  (include "metasrv.sourcedNames" (list . (concat $sources (.Values.members.envFrom | default list)))) | splitList " " }}
{{- $defaults := pick $variables "METASRV_EXPECT_CLUSTER_ID" "METASRV_RESTORE_FROM" }}
{{- range $variable, $value := omit $variables "METASRV_EXPECT_CLUSTER_ID" "METASRV_RESTORE_FROM" }}
{{- if not (has $variable $defined) }}
{{- $_ := set $container "env" (append $container.env (dict "name" $variable "value" (replace "$" "$$" $value))) }}
{{- end }}
{{- end }}
{{- if $defaults }}
{{- $suffix := printf "-restore-%s" (toJson $defaults | sha256sum | trunc 8) }}
{{- $_ := set $container "envFrom" (prepend $sources (dict "configMapRef" (dict "name" (print $name $suffix) "optional" true))) }}
# Keys of the status ConfigMap override these settings, and only envFrom can be overridden.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "metasrv.metadata" (list . $suffix "members") | nindent 2 }}
data: {{ toJson $defaults }}
---
{{- end }}

{{- /* The pods of the chart 0.4.0 read their settings from this ConfigMap at each start. */}}
{{- range $pod := (lookup "v1" "Pod" .Release.Namespace "").items }}
{{- range (first $pod.spec.containers).envFrom }}
{{- if eq (dig "configMapRef" "name" "" .) (printf "%s-members" $name) }}
{{- $variables = (lookup "v1" "ConfigMap" $.Release.Namespace .configMapRef.name).data | default $variables }}
{{- end }}
{{- end }}
{{- end }}
{{- $volumes := list }}
{{- if .Values.tls.enabled }}
{{- $volumes = append $volumes (include "metasrv.certificateVolume" (list . "admin-tls" "admin") | fromYaml) }}
{{- end }}
{{- with .Values.backup.existingClaim }}
{{- $volumes = append $volumes (dict "name" "backups" "persistentVolumeClaim" (dict "claimName" .)) }}
{{- end }}
{{- $initial := list }}
{{- range until (min 3 .Values.members.replicas | int) }}
{{- $initial = append $initial (printf "%s-%d=%s-%d.%s:3003" $name . $name . (include "metasrv.memberDomain" $)) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "metasrv.metadata" (list . "-members" "members") | nindent 2 }}
data: {{- set $variables "METASRV_INITIAL_CLUSTER" (join "," $initial) | toYaml | nindent 2 }}
---
# For clients. From a ready member, they learn the names of all members.
apiVersion: v1
kind: Service
metadata: {{- include "metasrv.serviceMetadata" (list . "" .Values.members.serviceAnnotations "members") | nindent 2 }}
spec:
  selector: {{ include "metasrv.selector" (list . "members") }}
  ports:
    {{- $protocols := include "metasrv.appProtocols" . | fromYaml }}
    - {{ include "metasrv.servicePort" (list "grpc" 3002 $protocols.grpc) }}
    - {{ include "metasrv.servicePort" (list "http" 3004 $protocols.http) }}
---
{{ include "metasrv.statefulSet" (dict "root" . "component" "members" "suffix" "" "role" "member" "values" .Values.members
  "container" $container "volumes" $volumes) }}
