{{- /* Limits who may connect to the nodes. What they connect to is not limited. */}}
{{- with .Values.networkPolicy }}
{{- if .enabled }}
{{- $selector := include "ottla.selector" (list $ "node") | fromYaml }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "ottla.metadata" (list $ "" "node") | nindent 2 }}
spec:
  podSelector: {matchLabels: {{ toJson $selector }}}
  policyTypes: [Ingress]
  ingress:
    # The nodes, the admin pod and the jobs.
    - from: [{podSelector: {matchLabels: {{ omit $selector "app.kubernetes.io/component" | toJson }}}}]
    {{- /* A rule with an empty `from` would admit everyone. */}}
    {{- with .clients }}
    - from: {{ toJson . }}
      ports: [{port: 9092}{{ if $.Values.schemaRegistry.enabled }}, {port: 8081}{{ end }}]
    {{- end }}
    {{- with .http }}
    - from: {{ toJson . }}
      ports: [{port: 8080}]
    {{- end }}
    {{- if ne $.Values.external.type "None" }}
    - ports: [{port: 9094}]
    {{- end }}
{{- end }}
{{- end }}
