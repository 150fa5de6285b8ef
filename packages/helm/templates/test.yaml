{{- /* `helm test` writes a record and reads it back. e2e-latency fails unless it gets the same bytes. */}}
{{- define "ottla.testCommands" }}
ottla topics $CONNECT --create --if-not-exists --topic helm-test --partitions 1
ottla e2e-latency $CONNECT --topic helm-test --num-records 1 --producer-acks all --record-size 100
{{- end }}
{{- $pod := dict "root" . "component" "test" "restartPolicy" "Never" "commands" (include "ottla.testCommands" .) }}
# `helm test --logs` finds no pod of a job.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "ottla.name" . }}-test
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ include "ottla.toolLabels" $pod }}
  annotations:
    helm.sh/hook: test
spec: {{- include "ottla.toolSpec" $pod | nindent 2 }}
