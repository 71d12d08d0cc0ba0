{{- /* Refuses upgrades that would harm the installed release. It creates no object. */}}
{{- $name := include "metasrv.name" . }}
{{- $members := include "metasrv.selector" (list . "members") }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- if and (eq (toJson .spec.selector.matchLabels) $members) (ne .metadata.name $name) }}
{{- fail (printf "the name %s would replace the cluster %s by an empty one. Keep fullnameOverride as it was" $name .metadata.name) }}
{{- end }}
{{- end }}

{{- with lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-members" $name) }}
{{- if ne (hasKey .data "METASRV_PEER_CERT_FILE") $.Values.tls.enabled }}
{{- fail "tls.enabled differs from the installed release, and old and new pods couldn't talk. Is --reuse-values missing? To change it, run helm uninstall, which keeps the volumes, and install again" }}
{{- end }}
{{- end }}

{{- $datanodes := include "metasrv.nodeValues" (list . "datanodes") | fromJson }}
{{- range $set, $values := dict $name .Values.members (printf "%s-datanodes" $name) $datanodes }}
{{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace $set }}
{{- if and (ne $set $name) (not $values.enabled) }}
{{- fail "these values would stop all datanodes. Is --reuse-values missing? If you want that, delete their StatefulSet first" }}
{{- end }}
{{- with dig "metadata" "annotations" "metasrv.io/storage" "{}" . | fromJson }}
{{- if ne (.className | default "") ($values.storage.className | default "") }}
{{- fail (printf "storage.className of the StatefulSet %s must stay %q" $set (.className | default "")) }}
{{- end }}
{{- $before := include "metasrv.bytes" (include "metasrv.quantity" .size) | int64 }}
{{- if lt (include "metasrv.bytes" (include "metasrv.quantity" $values.storage.size) | int64) $before }}
{{- fail (printf "the volumes of the StatefulSet %s can't shrink from %s. Is --reuse-values missing? To undo a growth that has failed, use helm rollback" $set .size) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- $recorded := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-status" $name) | dig "data" "cluster-id" "" }}
{{- if and $recorded .Values.restore.clusterID (ne $recorded .Values.restore.clusterID) }}
{{- fail (printf "restore.clusterID differs from the cluster %s of this release. To replace that cluster, run helm uninstall, delete only the claims of the members, and install again" $recorded) }}
{{- end }}
