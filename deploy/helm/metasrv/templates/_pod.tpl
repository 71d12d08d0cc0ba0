{{/*
A pod template. It takes:
  root, component
  values     the values of the component
  container  the fields of the container that belong to this component
  volumes    its further volumes
  role       the role of its certificate, if it mounts one
*/}}
{{- define "metasrv.pod" -}}
{{- $all := .root.Values }}
{{- $name := include "metasrv.name" .root }}
{{- $selector := include "metasrv.selector" (list .root .component) }}
{{- $mounts := .container.volumeMounts | default list }}
{{- $volumes := .volumes | default list }}
{{- $env := .container.env | default list }}
{{- $annotations := deepCopy (.values.podAnnotations | default dict) }}
{{- $initContainers := .values.initContainers | default list }}
{{- if ne ($all.tmpVolume | default "emptyDir") "none" }}
{{- $mounts = append $mounts (dict "name" "tmp" "mountPath" "/tmp") }}
{{- $volumes = append $volumes (dict "name" "tmp" "emptyDir" dict) }}
{{- $_ := merge $annotations (dict "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes" "tmp") }}
{{- else }}
{{- $env = append $env (dict "name" "TMPDIR" "value" "/dev/shm") }}
{{- end }}
{{- /* Server-side apply refuses a name that occurs twice. The value's variable wins, unless the chart's is referred to. */}}
{{- $ownNames := include "metasrv.envNames" .values.env | splitList " " }}
{{- $allEnv := toJson (list $env .values.env) }}
{{- range $variable := $env }}
{{- if and (has .name $ownNames) (not (contains (printf "$(%s)" .name) $allEnv)) }}
{{- $env = without $env $variable }}
{{- end }}
{{- end }}
{{- if and $all.copyZones (has .component (list "members" "datanodes" "frontends")) }}
{{- $zone := include "metasrv.zoneWait" .root | fromYaml }}
{{- $initContainers = prepend $initContainers $zone.container }}
{{- $volumes = append $volumes $zone.volume }}
{{- end }}
{{- if and $all.tls.enabled .role }}
{{- $mounts = append $mounts (dict "name" "tls" "mountPath" "/etc/metasrv-tls" "readOnly" true) }}
{{- $volumes = append $volumes (include "metasrv.certificateVolume" (list .root "tls" .role) | fromYaml) }}
{{- end -}}
metadata:
  labels: {{ merge (fromJson $selector) (.values.podLabels | default dict) ($all.commonLabels | default dict) | toJson }}
  annotations: {{ toJson $annotations }}
spec:
  serviceAccountName: {{ $name }}-{{ .component }}
  automountServiceAccountToken: {{ eq .component "controller" }}
  # The variables of a Service "metasrv" would look like settings.
  enableServiceLinks: false
  securityContext: {{ toJson $all.podSecurityContext }}
  imagePullSecrets: {{ toJson $all.imagePullSecrets }}
  {{- range $field, $value := pick .values "nodeSelector" "priorityClassName" "terminationGracePeriodSeconds" "tolerations" }}
  {{ $field }}: {{ toJson $value }}
  {{- end }}
  affinity: {{ merge (deepCopy (.values.affinity | default dict)) (include "metasrv.antiAffinity" (list .values.antiAffinity $selector) | fromYaml) | toJson }}
  topologySpreadConstraints:
    {{- with .values.topologySpreadConstraints }}
    {{- toYaml . | nindent 4 }}
    {{- else }}
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector: {matchLabels: {{ $selector }}}
    {{- end }}
  {{- with $initContainers }}
  initContainers:
    {{- range . }}
    - {{ ternary . (set (deepCopy .) "securityContext" $all.securityContext) (hasKey . "securityContext") | toJson }}
    {{- end }}
  {{- end }}
  containers:
    - name: {{ trimSuffix "s" .component }}
      image: {{ include "metasrv.image" (list .root (.values.image | default $all.image)) | quote }}
      imagePullPolicy: {{ $all.imagePullPolicy }}
      securityContext: {{ toJson $all.securityContext }}
      resources: {{ regexReplaceAll `([0-9]) ?([MGT]i?)B"` (toJson .values.resources) `$1$2"` }}
      {{- omit .container "env" "envFrom" "volumeMounts" | toYaml | nindent 6 }}
      env: {{- concat $env (.values.env | default list) | toYaml | nindent 8 }}
      envFrom: {{ concat (.container.envFrom | default list) (.values.envFrom | default list) | toJson }}
      volumeMounts: {{ concat $mounts (.values.volumeMounts | default list) | toJson }}
  volumes: {{ concat $volumes (.values.volumes | default list) | toJson }}
{{- end }}

{{/* The names in a list of variables, with spaces. */}}
{{- define "metasrv.envNames" -}}
{{ range . }}{{ .name }} {{ end }}
{{- end }}

{{/* An init container that waits until the controller has copied the zone, and its volume. */}}
{{- define "metasrv.zoneWait" -}}
container:
  name: await-zone
  image: {{ .Values.copyZonesImage | default (include "metasrv.image" (list . .Values.image)) | quote }}
  imagePullPolicy: {{ .Values.imagePullPolicy }}
  command: [metasrv-controller, await-zone, /etc/metasrv-pod/labels]
  resources: {requests: {cpu: 10m, memory: 32Mi}, limits: {cpu: 500m, memory: 128Mi}}
  volumeMounts: [{name: pod-labels, mountPath: /etc/metasrv-pod}]
volume:
  name: pod-labels
  downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}]}
{{- end }}

{{/* Keeps pods on different machines. It takes "required" or "preferred", and the selector. */}}
{{- define "metasrv.antiAffinity" -}}
{{- $term := printf "{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: %s}}" (last .) }}
podAntiAffinity:
  {{- if eq (first . | toString) "required" }}
  requiredDuringSchedulingIgnoredDuringExecution: [{{ $term }}]
  {{- else }}
  preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ $term }}}]
  {{- end }}
{{- end }}

{{/* It takes the root, the volume's name and a role. A pod starts only when all items exist. */}}
{{- define "metasrv.certificateVolume" -}}
name: {{ index . 1 }}
secret:
  secretName: {{ include "metasrv.name" (first .) }}-{{ last . }}-tls
  defaultMode: 0440
  items: [{key: ca.crt, path: ca.crt}, {key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
{{- end }}

{{/* The variables that all nodes get. The kit reads those that begin with METASRV. */}}
{{- define "metasrv.nodeEnv" -}}
- {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
- {name: POD_HOST, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
- {name: POD_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
- {name: METASRV_NODE_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
- {name: METASRV_ENDPOINTS, value: "{{ include "metasrv.name" . }}.{{ .Release.Namespace }}.svc:3002"}
{{- end }}

{{/* The service account of a component. It takes the root and the component. */}}
{{- define "metasrv.serviceAccount" -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "metasrv.metadata" (list (first .) (printf "-%s" (last .)) (last .)) | nindent 2 }}
  annotations: {{ (get (first .).Values (last .)).serviceAccountAnnotations | default dict | toJson }}
{{- end }}
