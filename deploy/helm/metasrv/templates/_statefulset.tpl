{{/*
A StatefulSet that the controller manages, with its headless Service, its service account and its
disruption budgets. It takes the arguments of metasrv.pod, and the suffix of the StatefulSet's name.
*/}}
{{- define "metasrv.statefulSet" -}}
{{- $selector := include "metasrv.selector" (list .root .component) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "metasrv.metadata" (list .root .suffix .component) | nindent 2 }}
  annotations:
    metasrv.io/revision: {{ include "metasrv.revision" .root | quote }}
    metasrv.io/storage: {{ toJson .values.storage | quote }}
spec:
  # The controller sets replicas, and replaces outdated pods when that is safe.
  updateStrategy: {type: OnDelete}
  podManagementPolicy: Parallel
  minReadySeconds: {{ .values.minReadySeconds }}
  serviceName: {{ include "metasrv.name" .root }}-{{ .component }}
  selector: {matchLabels: {{ $selector }}}
  template: {{- include "metasrv.pod" . | nindent 4 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .values.storage.size }}}
---
apiVersion: v1
kind: Service
metadata: {{- include "metasrv.metadata" (list .root (printf "-%s" .component) .component) | nindent 2 }}
spec:
  clusterIP: None
  # A pod becomes ready only after the others have reached it.
  publishNotReadyAddresses: true
  selector: {{ $selector }}
  ports:
    {{- range .container.ports }}
    - {name: {{ .name }}, port: {{ .containerPort }}}
    {{- end }}
---
{{ include "metasrv.serviceAccount" (list .root .component) }}
{{- range $held := list false true }}
---
# The controller labels the pods that must not stop now. The others may stop one at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "metasrv.metadata" (list $.root (printf "-%s%s" $.component (ternary "-held" "" $held)) $.component) | nindent 2 }}
spec:
  maxUnavailable: {{ ternary 0 1 $held }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{ $selector }}
    matchExpressions: [{key: metasrv.io/held, operator: {{ ternary "Exists" "DoesNotExist" $held }}}]
{{- end }}
{{- end }}
