{{- /*
`ottla decommission` empties brokers, waits until they have stopped, and unregisters them. Helm has to stop them in
between. So the first job ends the command when all of them are empty, and the second one continues it.
*/}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "ottla.name" .) }}
{{- with untilStep (int .Values.replicas) (dig "spec" "replicas" 0 $running | int) 1 }}
{{- $options := printf "--broker %s --throttle %s" (join "," .) $.Values.balance.throttle }}
{{- $remove := print "ottla decommission $CONNECT --execute " $options }}
{{- $empty := printf "grep -q 'is empty and can be stopped' <(%s | tee >(cat >&2))" $remove }}
{{ include "ottla.hook" (dict "root" $ "component" "empty" "hook" "pre-upgrade" "commands" $empty) }}
---
{{ include "ottla.hook" (dict "root" $ "component" "unregister" "hook" "post-upgrade" "commands" $remove) }}
{{- end }}
