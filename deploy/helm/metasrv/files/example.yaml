# What example.enabled adds to the values. A value that is set wins.
{{- $security := "--insecure" }}
{{- if .Values.tls.enabled }}
{{- $security = "--cacert=/etc/metasrv-tls/ca.crt, --cert=/etc/metasrv-tls/tls.crt, --key=/etc/metasrv-tls/tls.key" }}
{{- end }}
datanodes:
  enabled: true
  image: {{ toJson .Values.example.image }}
  command: [tsdb, datanode, --node-id=auto, --data-dir=/var/lib/datanode/data, "--listen=0.0.0.0:{{ .Values.datanodes.port }}", {{ $security }}]
frontends:
  enabled: true
  image: {{ toJson .Values.example.image }}
  command: [tsdb, frontend, --node-id=auto, "--http-listen=0.0.0.0:4000", "--mysql-listen=0.0.0.0:4002", --shutdown-delay=5s,
    "--advertise=[$(POD_IP)]:4002", {{ $security }}{{ if .Values.tls.enabled }}, --trusted-ca-file=/etc/metasrv-tls/ca.crt{{ end }}]
  ports: {http: 4000, mysql: 4002}
  appProtocols: {http: {{ ternary "https" "http" .Values.tls.enabled }}, mysql: tcp}
  readinessProbe:
    httpGet: {path: /health, port: http, scheme: {{ ternary "HTTPS" "HTTP" .Values.tls.enabled }}}
    periodSeconds: 2
    timeoutSeconds: 2
