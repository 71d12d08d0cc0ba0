{{- $name := include "metasrv.name" . }}
{{- if and .Values.tls.enabled (eq .Values.tls.issuer "controller") }}
# The controller fills these Secrets.
apiVersion: v1
kind: Secret
metadata: {{- include "metasrv.metadata" (list . "-ca" "certificates") | nindent 2 }}
{{- range $role, $hosts := include "metasrv.certificates" . | fromYaml }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "metasrv.metadata" (list $ (printf "-%s-tls" $role) "certificates") | nindent 2 }}
  annotations:
    metasrv.io/role: {{ $role }}
    metasrv.io/hosts: {{ quote $hosts }}
{{- end }}
{{- end }}

{{- if and .Values.tls.enabled (eq .Values.tls.issuer "cert-manager") }}
{{- $_ := required "tls.issuer cert-manager needs tls.issuerRef.name" .Values.tls.issuerRef.name }}
{{- range $role, $hosts := include "metasrv.certificates" . | fromYaml }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "metasrv.metadata" (list $ (printf "-%s" $role) "certificates") | nindent 2 }}
spec:
  secretName: {{ $name }}-{{ $role }}-tls
  issuerRef: {{ toJson $.Values.tls.issuerRef }}
  commonName: {{ $name }}-{{ $role }}
  subject: {organizations: ["metasrv:{{ $role }}"]}
  privateKey: {algorithm: ECDSA, rotationPolicy: Always}
  usages: [digital signature, client auth{{ if $hosts }}, server auth{{ end }}]
  {{- if $hosts }}
  {{- $names := dict "dnsNames" list "ipAddresses" list }}
  {{- range splitList "," $hosts }}
  {{- $kind := ternary "ipAddresses" "dnsNames" (regexMatch "^[0-9.]+$|:" .) }}
  {{- $_ := set $names $kind (append (get $names $kind) .) }}
  {{- end }}
  {{- toYaml $names | nindent 2 }}
  {{- end }}
{{- end }}
{{- end }}
