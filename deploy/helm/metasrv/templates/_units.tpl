{{/*
A duration in any spelling that metactl takes, such as "7d" or "2 hours", in the syntax that both Go
and Prometheus read. The schema has checked the spelling.
*/}}
{{- define "metasrv.duration" -}}
{{- if regexMatch "^([0-9]+h)?([0-9]+m)?([0-9]+s)?([0-9]+ms)?$" . }}
{{- . }}
{{- else }}
{{- $millis := 0.0 }}
{{- range regexFindAll "[0-9.]+ *[a-z]+" . -1 }}
{{- $unit := regexFind "[a-z]+" . }}
{{- $factor := ternary 1 (get (dict "s" 1000 "m" 60000 "h" 3600000 "d" 86400000) (substr 0 1 $unit)) (regexMatch "^(ms|milli)" $unit) }}
{{- $millis = addf $millis (mulf (regexFind "[0-9.]+" . | float64) $factor) }}
{{- end }}
{{- $millis = int64 $millis }}
{{- if mod $millis 1000 }}{{ $millis }}ms{{ else }}{{ div $millis 1000 }}s{{ end }}
{{- end }}
{{- end }}

{{/* A size such as "20GiB" or "1.5 tb" as a quantity of Kubernetes. */}}
{{- define "metasrv.quantity" -}}
{{ regexFind "[0-9.]+" . }}{{ regexFind "[MGTP]I?" (upper .) | replace "I" "i" }}
{{- end }}

{{/* A quantity from metasrv.quantity as a number of bytes. */}}
{{- define "metasrv.bytes" -}}
{{- $bytes := regexFind "[0-9.]+" . | float64 }}
{{- $base := ternary 1024 1000 (hasSuffix "i" .) }}
{{- range until (get (dict "M" 2 "G" 3 "T" 4 "P" 5) (regexFind "[MGTP]" .)) }}
{{- $bytes = mulf $bytes $base }}
{{- end }}
{{- int64 $bytes }}
{{- end }}
