{{- /* `helm test` writes a record and reads it back. e2e-latency fails unless it gets the same bytes. */}}
{{- define "ottla.testCommands" }}
ottla topics $CONNECT --create --if-not-exists --topic helm-test --partitions 1
ottla e2e-latency $CONNECT --topic helm-test --num-records 1 --producer-acks all --record-size 100
{{- end }}
{{ include "ottla.hook" (dict "root" . "component" "test" "hook" "test" "commands" (include "ottla.testCommands" .)) }}
