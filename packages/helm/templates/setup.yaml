{{- /*
Creates topics, ACLs and users. It is no hook: Helm would first wait for the pods of a parent chart, which may need
these users to get ready. A job cannot be changed, so each revision has one with a new name.

Topics come before the users, whose applications could otherwise create them with the defaults.
*/}}

{{- define "ottla.setupCommands" }}
{{- range $name, $topic := .Values.topics }}
ottla topics $CONNECT --create --if-not-exists --topic={{ $name }}
  {{- with $topic.partitions }} --partitions {{ int . }}{{ end }}
  {{- with $topic.replicationFactor }} --replication-factor {{ . }}{{ end }}
  {{- $changes := list }}
  {{- range $key, $value := $topic.config }}
    {{- $text := include "ottla.text" $value }} --config {{ printf "%s=%s" $key $text | include "ottla.word" }}
    {{- $changes = append $changes (printf "%s=[%s]" $key $text) }}
  {{- end }}
{{- with $changes }}
ottla configs $CONNECT --alter --topic={{ $name }} --add-config {{ join "," . | include "ottla.word" }}
{{- end }}
{{- end }}
{{- range $number, $name := keys .Values.auth.users | sortAlpha }}
{{- range (get $.Values.auth.users $name).acls }}
ottla acls $CONNECT --add --allow-principal User:{{ $name }}
  {{- range .operations }} --operation {{ . }}{{ end }}
  {{- with .topic }} --topic={{ include "ottla.word" . }}{{ end }}
  {{- with .group }} --group={{ include "ottla.word" . }}{{ end }}
  {{- with .transactionalId }} --transactional-id={{ include "ottla.word" . }}{{ end }}
  {{- if .cluster }} --cluster{{ end }}
  {{- if .prefixed }} --resource-pattern-type prefixed{{ end }}
{{- end }}
{{- /* In a file, a password may have commas and brackets, and `ps` does not show it. `sed` escapes it. */}}
echo "SCRAM-SHA-512=password=$PASSWORD_{{ $number }}" | sed 's/\\/&&/g; s/\r/\\r/g; $!s/$/\\n/' | tr -d '\n' >/tmp/user.properties
ottla configs $CONNECT --alter --user {{ $name }} --add-config-file /tmp/user.properties
{{- end }}
{{- end }}

{{- define "ottla.setupPasswords" }}
{{- range $number, $name := keys .Values.auth.users | sortAlpha }}
{{- $user := get $.Values.auth.users $name }}
- name: PASSWORD_{{ $number }}
  valueFrom: {secretKeyRef: {name: {{ quote $user.secret }}, key: {{ $user.key | default "password" | quote }}}}
{{- end }}
{{- end }}

{{- /* Under Kafka's name, the first command waits a minute for the cluster instead of five seconds. */}}
{{- /* Once the cluster answers, a mistake in one topic or user must not hold up the others. */}}
{{- define "ottla.setupScript" }}
ottla kafka-cluster cluster-id $CONNECT
set +e
trap 'failed=1' ERR
{{- . }}
exit ${failed:-0}
{{- end }}

{{- with include "ottla.setupCommands" . }}
{{- $commands := include "ottla.setupScript" . }}
{{- $env := include "ottla.setupPasswords" $ }}
{{- $pod := dict "root" $ "component" "setup" "restartPolicy" "OnFailure" "commands" $commands "env" $env }}
{{- $template := include "ottla.toolPod" $pod }}
{{- $suffix := print $template $.Release.Revision | sha256sum | trunc 8 | print "-setup-" }}
apiVersion: batch/v1
kind: Job
metadata: {{- include "ottla.metadata" (list $ $suffix "setup") | nindent 2 }}
spec:
  # The job begins before the cluster is ready.
  backoffLimit: 20
  template: {{- $template | nindent 4 }}
{{- end }}
