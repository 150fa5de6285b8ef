{{/* Names, labels, and the numbers that follow from the values. */}}

{{- define "ottla.name" -}}
{{- $full := printf "%s-%s" .Release.Name .Chart.Name -}}
{{- .Values.fullnameOverride | default (ternary .Release.Name $full (contains .Chart.Name .Release.Name)) -}}
{{- end }}

{{- define "ottla.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "ottla.controllers" -}}
{{ .Values.controllers | default (ternary 3 1 (ge (int .Values.replicas) 3)) }}
{{- end }}

{{- define "ottla.protocol" -}}
{{ if .Values.auth.secret }}SASL_{{ end }}{{ if .Values.tls.secret }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{/* What a rollout cannot change, because old and new nodes would not form one quorum. */}}
{{- define "ottla.quorum" -}}
controllers={{ include "ottla.controllers" . }} protocol={{ include "ottla.protocol" . }}
{{- end }}

{{/* What a StatefulSet cannot change. */}}
{{- define "ottla.storage" -}}
{{- $storage := .Values.storage -}}
{{ if $storage.persistent }}size={{ $storage.size }} className={{ $storage.className }}{{ else }}none{{ end }}
{{- end }}

{{/* Takes the root and a component. */}}
{{- define "ottla.selector" -}}
app.kubernetes.io/name: {{ (first .).Chart.Name }}
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* Takes the root, a suffix for the name, and a component. Further labels may follow it. */}}
{{- define "ottla.metadata" -}}
{{- $root := first . -}}
name: {{ include "ottla.name" $root }}{{ index . 1 }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "ottla.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ $root.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ $root.Release.Service }}
{{- end }}
