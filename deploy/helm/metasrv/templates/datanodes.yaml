{{- define "metasrv.datanodeContainer" -}}
{{- $values := include "metasrv.nodeValues" (list . "datanodes") | fromJson }}
{{- $labels := list }}
{{- range $key, $value := merge (dict "ordinal" "$(POD_INDEX)") $values.labels (dict "host" "$(POD_HOST)" "zone" "$(POD_ZONE)") }}
{{- $labels = append $labels (printf "%s=%s" $key $value) }}
{{- end }}
command: {{ toJson $values.command }}
args: {{ toJson $values.args }}
env:
  {{- include "metasrv.nodeEnv" . | nindent 2 }}
  - {name: POD_INDEX, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
  - {name: METASRV_NODE_LABELS, value: {{ join "," $labels | quote }}}
  - {name: METASRV_NODE_PROBE_ADDR, value: "0.0.0.0:{{ $values.probePort }}"}
  # A cached name leads to the previous pod for a while. So only certificates get a name.
  - name: METASRV_NODE_ADVERTISE_ADDR
    {{- if .Values.tls.enabled }}
    value: $(METASRV_NODE_NAME).{{ include "metasrv.name" . }}-datanodes.{{ .Release.Namespace }}.svc:{{ $values.port }}
    {{- else }}
    value: "[$(POD_IP)]:{{ $values.port }}"
    {{- end }}
ports:
  - {name: grpc, containerPort: {{ $values.port }}}
  - {name: probes, containerPort: {{ $values.probePort }}}
livenessProbe:
  {{- with $values.livenessProbe }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  httpGet: {path: /livez, port: probes}
  timeoutSeconds: 5
  failureThreshold: 6
  {{- end }}
readinessProbe:
  {{- with $values.readinessProbe }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  httpGet: {path: /readyz, port: probes}
  periodSeconds: 2
  timeoutSeconds: 5
  {{- end }}
volumeMounts:
  - {name: data, mountPath: /var/lib/datanode}
{{- end }}

{{- $values := include "metasrv.nodeValues" (list . "datanodes") | fromJson }}
{{- if $values.enabled }}
{{ include "metasrv.statefulSet" (dict "root" . "component" "datanodes" "suffix" "-datanodes" "role" "datanode" "values" $values
  "container" (include "metasrv.datanodeContainer" . | fromYaml)) }}
{{- end }}
