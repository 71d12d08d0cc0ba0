{{/*
A pod template. It takes:
  root, component
  values     the values of the component
  container  the fields of the container that belong to this component
  volumes    its further volumes
  role       the role of its certificate, if it mounts one
  checksum   of settings outside the pod, whose change needs a rollout
*/}}
{{- define "metasrv.pod" -}}
{{- $all := .root.Values }}
{{- $name := include "metasrv.name" .root }}
{{- $selector := include "metasrv.selector" (list .root .component) }}
{{- $image := .values.image | default $all.image }}
{{- $mounts := append (.container.volumeMounts | default list) (dict "name" "tmp" "mountPath" "/tmp") }}
{{- $volumes := append (.volumes | default list) (dict "name" "tmp" "emptyDir" dict) }}
{{- if and $all.tls.enabled .role }}
{{- $mounts = append $mounts (dict "name" "tls" "mountPath" "/etc/metasrv-tls" "readOnly" true) }}
{{- $volumes = append $volumes (include "metasrv.certificateVolume" (list .root "tls" .role) | fromYaml) }}
{{- end -}}
metadata:
  labels: {{ merge (fromJson $selector) (.values.podLabels | default dict) | toJson }}
  annotations: {{ merge (ternary dict (dict "metasrv.io/settings" .checksum) (empty .checksum)) (.values.podAnnotations | default dict) | toJson }}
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
  containers:
    - name: {{ trimSuffix "s" .component }}
      image: "{{ $image.repository }}:{{ include "metasrv.text" ($image.tag | default .root.Chart.AppVersion) }}"
      imagePullPolicy: {{ $all.imagePullPolicy }}
      securityContext: {{ toJson $all.securityContext }}
      resources: {{ toJson .values.resources }}
      {{- omit .container "env" "envFrom" "volumeMounts" | toYaml | nindent 6 }}
      env: {{- concat (.container.env | default list) (.values.env | default list) | toYaml | nindent 8 }}
      envFrom: {{ concat (.container.envFrom | default list) (.values.envFrom | default list) | toJson }}
      volumeMounts: {{ concat $mounts (.values.volumeMounts | default list) | toJson }}
  volumes: {{ concat $volumes (.values.volumes | default list) | toJson }}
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
