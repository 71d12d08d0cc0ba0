{{- define "metasrv.tableBackupContainer" -}}
{{- $values := .Values.tableBackup }}
{{- if not (or $values.location $values.existingClaim) }}
{{- fail "tableBackup.enabled needs tableBackup.location or tableBackup.existingClaim" }}
{{- end }}
{{- $location := $values.location | default "/backups" }}
{{- if not (or (hasPrefix "s3://" $location) $values.existingClaim $values.volumeMounts) }}
{{- fail "a folder as tableBackup.location needs tableBackup.existingClaim, or volumes and volumeMounts" }}
{{- end }}
command: [metactl, table, backup]
args:
  - {{ printf "--to=%s" $location | quote }}
  {{- range $flag, $value := pick $values "keep" "parallel" "rate" }}
  {{- if $value }}
  - {{ printf "--%s=%s" $flag (include "metasrv.text" $value) | quote }}
  {{- end }}
  {{- end }}
  {{- if $values.allowPlaintext }}
  - --allow-plaintext
  {{- end }}
  {{- with $values.tables }}
  {{- prepend . "--" | toYaml | nindent 2 }}
  {{- else }}
  - --all
  {{- end }}
env:
  - {name: METACTL_ENDPOINTS, value: "{{ include "metasrv.name" . }}.{{ .Release.Namespace }}.svc:3002"}
  {{- if .Values.tls.enabled }}
  - {name: METACTL_CACERT, value: /etc/metasrv-tls/ca.crt}
  - {name: METACTL_CERT, value: /etc/metasrv-tls/tls.crt}
  - {name: METACTL_KEY, value: /etc/metasrv-tls/tls.key}
  {{- end }}
  {{- if $values.instanceRole }}
  - {name: METASRV_BACKUP_INSTANCE_ROLE, value: "true"}
  {{- end }}
{{- with $values.credentialsSecret }}
envFrom:
  - secretRef: {name: {{ quote . }}}
{{- end }}
{{- if $values.existingClaim }}
volumeMounts:
  - {name: backups, mountPath: /backups}
{{- end }}
{{- end }}

{{- /* After "helm upgrade --reuse-values" from an earlier chart, these values have no defaults. */}}
{{- $values := .Values.tableBackup | default dict }}
{{- if $values.enabled }}
{{- $volumes := list }}
{{- with $values.existingClaim }}
{{- $volumes = append $volumes (dict "name" "backups" "persistentVolumeClaim" (dict "claimName" .)) }}
{{- end }}
apiVersion: batch/v1
kind: CronJob
# The name of a CronJob may have only 52 characters.
metadata: {{- include "metasrv.metadata" (list . "-backup" "table-backup") | nindent 2 }}
spec:
  schedule: {{ required "tableBackup.enabled needs tableBackup.schedule" $values.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A retry would save the other tables again, and --keep would delete their older backups.
      backoffLimit: 0
      podFailurePolicy:
        rules: [{action: Ignore, onPodConditions: [{type: DisruptionTarget, status: "True"}]}]
      template: {{- include "metasrv.pod" (dict "root" . "component" "table-backup" "role" "admin" "values" $values
        "container" (include "metasrv.tableBackupContainer" . | fromYaml) "volumes" $volumes) | nindent 8 }}
          restartPolicy: Never
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "metasrv.metadata" (list . "-table-backup" "table-backup") | nindent 2 }}
  annotations: {{ $values.serviceAccountAnnotations | default dict | toJson }}
{{- end }}
