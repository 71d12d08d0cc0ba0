{{/* The prefix of all names. It is short enough for the labels of a StatefulSet's pods. */}}
{{- define "metasrv.name" -}}
{{- $default := ternary .Release.Name (printf "%s-metasrv" .Release.Name) (contains "metasrv" .Release.Name) }}
{{- $name := .Values.fullnameOverride | default $default }}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,41}$" $name) }}
{{- fail (printf "the name %s must begin with a letter, and have no dots and at most 42 characters: set fullnameOverride" $name) }}
{{- end }}
{{- $name }}
{{- end }}

{{/* The labels that select a component. It takes the root and the component's name. */}}
{{- define "metasrv.selector" -}}
{{- toJson (dict "app.kubernetes.io/name" "metasrv" "app.kubernetes.io/instance" (first .).Release.Name "app.kubernetes.io/component" (last .)) }}
{{- end }}

{{/* The labels of a component's objects and pods. It takes the root and the component's name. */}}
{{- define "metasrv.labels" -}}
{{- merge (include "metasrv.selector" . | fromJson) ((first .).Values.commonLabels | default dict) | toJson }}
{{- end }}

{{/* The metadata of an object. It takes the root, the suffix of the name, and the component. */}}
{{- define "metasrv.metadata" -}}
name: {{ include "metasrv.name" (first .) }}{{ index . 1 }}
namespace: {{ quote (first .).Release.Namespace }}
labels: {{ include "metasrv.labels" . }}
{{- end }}

{{/*
The metadata of a Service. It takes the arguments of metasrv.metadata, with the annotations before
the component.
*/}}
{{- define "metasrv.serviceMetadata" -}}
{{ include "metasrv.metadata" . }}
annotations: {{ index . 2 | default dict | toJson }}
{{- end }}

{{/*
A port of a Service. It takes the name, the number and the application protocol, which may be empty.
Without a protocol, a service mesh takes the names grpc and http for plaintext.
*/}}
{{- define "metasrv.servicePort" -}}
{name: {{ first . }}, port: {{ index . 1 }}{{ with last . }}, appProtocol: {{ quote . }}{{ end }}}
{{- end }}

{{/* The application protocols of the chart's own ports, by name. */}}
{{- define "metasrv.appProtocols" -}}
raft: tcp
{{- if .Values.tls.enabled }}
grpc: tls
http: https
{{- end }}
{{- end }}

{{/* An image with its tag. It takes the root and the values of the image. */}}
{{- define "metasrv.image" -}}
{{- $tag := (last .).tag }}
{{- if and (kindIs "float64" $tag) (ne $tag (floor $tag)) }}
{{- fail (printf "the tag %v of the image %s is a number, which loses trailing zeros: put it in quotes" $tag (last .).repository) }}
{{- end }}
{{- (last .).repository }}:{{ include "metasrv.text" ((last .).tag | default (first .).Chart.AppVersion) }}
{{- end }}

{{/* All names of a Service, with commas. It takes the root and the Service's name. */}}
{{- define "metasrv.hosts" -}}
{{- $long := printf "%s.%s" (last .) (first .).Release.Namespace }}
{{- last . }},{{ $long }},{{ $long }}.svc,{{ $long }}.svc.{{ (first .).Values.clusterDomain }}
{{- end }}

{{/*
The name of the members' headless Service. Each member has a name below it. From the form of that
name, metasrv knows that this chart runs it: see internal/memberid.
*/}}
{{- define "metasrv.memberDomain" -}}
{{ include "metasrv.name" . }}-members.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The values of datanodes or frontends with those of the example. It takes the root and the component. */}}
{{- define "metasrv.nodeValues" -}}
{{- $root := first . }}
{{- $values := deepCopy (get $root.Values (last .)) }}
{{- if $root.Values.example.enabled }}
{{- $values = merge $values (get (tpl ($root.Files.Get "files/example.yaml") $root | fromYaml) (last .)) }}
{{- end }}
{{- if and $values.enabled (not $values.image.repository) }}
{{- fail (printf "%s.enabled needs %s.image.repository. For the example database, set example.enabled" (last .) (last .)) }}
{{- end }}
{{- toJson $values }}
{{- end }}

{{/* Changes with each value. The controller acts only on StatefulSets of its own revision. */}}
{{- define "metasrv.revision" -}}
{{ list .Chart.Version .Chart.AppVersion .Values | toJson | sha256sum | trunc 12 }}
{{- end }}

{{/* The key of the status ConfigMap that switches the requested restore off. */}}
{{- define "metasrv.restoreKey" -}}
restored-{{ printf "%s %s" .Values.restore.from (include "metasrv.text" .Values.restore.id) | sha256sum | trunc 12 }}
{{- end }}

{{/* A value as text. toString would write large numbers from a file with an exponent. */}}
{{- define "metasrv.text" -}}
{{ if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end }}
{{- end }}

{{/* The hosts of the certificate of each role, with commas. */}}
{{- define "metasrv.certificates" -}}
{{- $name := include "metasrv.name" . }}
{{- $domain := include "metasrv.memberDomain" . }}
{{- $members := list (include "metasrv.hosts" (list . $name)) (include "metasrv.hosts" (list . (printf "*.%s-members" $name))) $domain }}
{{- $frontends := list (include "metasrv.hosts" (list . (printf "%s-frontends" $name))) }}
member: {{ concat $members .Values.members.hosts (list "localhost" "127.0.0.1") | join "," | quote }}
datanode: "*.{{ $name }}-datanodes.{{ .Release.Namespace }}.svc"
frontend: {{ concat $frontends .Values.frontends.hosts (list "localhost" "127.0.0.1") | join "," | quote }}
admin: ""
operator: ""
reader: ""
{{- end }}
