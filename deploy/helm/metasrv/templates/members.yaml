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
backup-interval: {{ .interval }}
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
envFrom:
  - configMapRef: {name: {{ $name }}-members}
  {{- with .Values.backup.credentialsSecret }}
  - secretRef: {name: {{ quote . }}}
  {{- end }}
env:
  - {name: METASRV_MEMBER_ID, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
  - {name: METASRV_ADVERTISE_RAFT_ADDR, value: "$(METASRV_MEMBER_ID).{{ include "metasrv.memberDomain" . }}:3003"}
  - {name: METASRV_ADVERTISE_GRPC_ADDR, value: "$(METASRV_MEMBER_ID).{{ include "metasrv.memberDomain" . }}:3002"}
  - {name: METASRV_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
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

{{- $name := include "metasrv.name" . }}
{{- $settings := include "metasrv.memberSettings" . | fromYaml }}
{{- range $flag, $value := .Values.members.settings }}
{{- if not (kindIs "invalid" $value) }}
{{- $_ := set $settings $flag $value }}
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
data:
  # Only members without data read this list, so its change needs no rollout.
  METASRV_INITIAL_CLUSTER: {{ join "," $initial }}
  {{- range $flag, $value := $settings }}
  METASRV_{{ $flag | replace "-" "_" | upper }}: {{ include "metasrv.text" $value | quote }}
  {{- end }}
---
# For clients. From a ready member, they learn the names of all members.
apiVersion: v1
kind: Service
metadata: {{- include "metasrv.metadata" (list . "" "members") | nindent 2 }}
spec:
  selector: {{ include "metasrv.selector" (list . "members") }}
  ports:
    - {name: grpc, port: 3002}
    - {name: http, port: 3004}
---
{{ include "metasrv.statefulSet" (dict "root" . "component" "members" "suffix" "" "role" "member" "values" .Values.members
  "container" (include "metasrv.memberContainer" . | fromYaml) "volumes" $volumes "checksum" (toJson $settings | sha256sum)) }}
