{{/*
A StatefulSet that the controller manages, with its headless Service, its service account and its
disruption budgets. It takes the arguments of metasrv.pod, and the suffix of the StatefulSet's name.
*/}}
{{- define "metasrv.statefulSet" -}}
{{- $selector := include "metasrv.selector" (list .root .component) }}
{{- $size := include "metasrv.quantity" .values.storage.size }}
{{- /* Kubernetes refuses a change of the claim template. The controller grows the claims. */}}
{{- $templateSize := include "metasrv.quantity" (.values.storage.initialSize | default $size) }}
{{- with lookup "apps/v1" "StatefulSet" .root.Release.Namespace (print (include "metasrv.name" .root) .suffix) }}
{{- $templateSize = (first .spec.volumeClaimTemplates).spec.resources.requests.storage }}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "metasrv.metadata" (list .root .suffix .component) | nindent 2 }}
  annotations:
    metasrv.io/revision: {{ include "metasrv.revision" .root | quote }}
    metasrv.io/storage: {{ omit .values.storage "initialSize" | toJson | quote }}
    metasrv.io/volume-size: {{ quote $size }}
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
          requests: {storage: {{ quote $templateSize }}}
---
apiVersion: v1
kind: Service
metadata: {{- include "metasrv.serviceMetadata" (list .root (printf "-%s" .component) .values.headlessServiceAnnotations .component) | nindent 2 }}
spec:
  clusterIP: None
  # A pod becomes ready only after the others have reached it.
  publishNotReadyAddresses: true
  selector: {{ $selector }}
  ports:
    {{- $protocols := include "metasrv.appProtocols" .root | fromYaml }}
    {{- range .container.ports }}
    - {{ include "metasrv.servicePort" (list .name .containerPort (get $protocols .name)) }}
    {{- end }}
---
{{ include "metasrv.serviceAccount" (list .root .component) }}
{{- $strict := ne (.root.Values.disruptionBudgets | default "strict") "simple" }}
{{- range $held := ternary (list false true) (list false) $strict }}
---
# The controller labels the pods that must not stop now, and the ready pods that do no work.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "metasrv.metadata" (list $.root (printf "-%s%s" $.component (ternary "-held" "" $held)) $.component) | nindent 2 }}
spec:
  maxUnavailable: {{ ternary 0 1 $held }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{ $selector }}
    matchExpressions:
      - {key: metasrv.io/out-of-service, operator: DoesNotExist}
      {{- if $strict }}
      - {key: metasrv.io/held, operator: {{ ternary "Exists" "DoesNotExist" $held }}}
      {{- end }}
{{- end }}
{{- end }}
