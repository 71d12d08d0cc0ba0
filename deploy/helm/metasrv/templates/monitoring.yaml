{{- if .Values.monitoring.enabled }}
{{- $name := include "metasrv.name" . }}
{{- $metadata := merge (include "metasrv.metadata" (list . "" "members") | fromYaml) (dict "labels" .Values.monitoring.labels) | toJson }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{ $metadata }}
spec:
  selector: {matchLabels: {{ include "metasrv.selector" (list . "members") }}}
  podMetricsEndpoints:
    - port: http
      interval: {{ include "metasrv.duration" .Values.monitoring.interval }}
      relabelings:
        # The alerts need a job whose name contains "metasrv", and instances that outlast a restart.
        - {targetLabel: job, replacement: metasrv/{{ $name }}}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
      {{- if .Values.tls.enabled }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}
        ca: {secret: {name: {{ $name }}-reader-tls, key: ca.crt}}
        cert: {secret: {name: {{ $name }}-reader-tls, key: tls.crt}}
        keySecret: {name: {{ $name }}-reader-tls, key: tls.key}
      {{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{ merge (include "metasrv.metadata" (list . "-controller" "controller") | fromYaml) (dict "labels" .Values.monitoring.labels) | toJson }}
spec:
  selector: {matchLabels: {{ include "metasrv.selector" (list . "controller") }}}
  podMetricsEndpoints:
    - port: probes
      interval: {{ include "metasrv.duration" .Values.monitoring.interval }}
      relabelings:
        # The alerts would take a job whose name contains "metasrv" for members.
        - {targetLabel: job, replacement: chart-controller}
        - {targetLabel: instance, replacement: {{ $name }}}
{{- if .Values.monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{ $metadata }}
spec: {{- .Files.Get "files/metasrv.rules.yaml" | nindent 2 }}
{{- end }}
{{- end }}
