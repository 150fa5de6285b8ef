{{- $name := include "ottla.name" . }}
{{- $job := printf "%s/%s" .Release.Namespace $name }}
{{- if .Values.monitoring.serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "ottla.metadata" (list . "" "metrics") | nindent 2 }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "ottla.selector" (list . "metrics") | nindent 6 }}
  endpoints:
    - port: http
      {{- with .Values.tls.secret }}
      scheme: https
      tlsConfig:
        ca: {secret: {name: {{ quote . }}, key: ca.crt}}
        # Prometheus connects to the addresses of the pods, which the certificate does not name.
        serverName: {{ $name }}.{{ include "ottla.domain" $ }}
      {{- end }}
      relabelings:
        - {targetLabel: job, replacement: {{ $job }}}
        # Strimzi's dashboards select by these labels.
        - {targetLabel: strimzi_io_cluster, replacement: {{ $name }}}
        - {targetLabel: strimzi_io_name, replacement: {{ $name }}-kafka}
        - {targetLabel: kubernetes_pod_name, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if .Values.monitoring.alerts }}
{{- /* Each metric gets a selector, so that the rules see only this cluster. */}}
{{- $rules := regexReplaceAll `\b(kafka|ottla)_\w+` (.Files.Get "alerts.yaml") `${0}{job="ottla"}` }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "ottla.metadata" (list . "" "metrics") | nindent 2 }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec: {{- $rules | replace "}{" "," | replace `"ottla"` (quote $job) | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "ottla.metadata" (list . "-dashboard" "metrics") | nindent 2 }}
    {{- merge (dict) .Values.monitoring.labels (dict "grafana_dashboard" "1") | toYaml | nindent 4 }}
data:
  ottla.json: {{ .Files.Get "dashboard.json" | toJson }}
{{- end }}
