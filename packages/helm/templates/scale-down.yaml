{{- /*
One job empties the leaving brokers before Helm stops them, and another one unregisters them afterwards. If none of them
runs, the first job does both.
*/}}
{{- $name := include "ottla.name" . }}
{{- $current := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 }}
{{- with untilStep (int .Values.replicas) (int $current) 1 }}
{{- $anyRuns := false }}
{{- range . }}
  {{- range lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .) | dig "status" "containerStatuses" list }}
    {{- $anyRuns = or $anyRuns .started }}
  {{- end }}
{{- end }}
{{- $options := printf "--broker %s --throttle %s" (join "," .) $.Values.balance.throttle }}
{{- $remove := print "ottla decommission $CONNECT --execute " $options }}
{{ include "ottla.hook" (dict "root" $ "component" "empty" "hook" "pre-upgrade" "commands" (cat $remove "--no-wait")) }}
{{- if $anyRuns }}
---
{{ include "ottla.hook" (dict "root" $ "component" "unregister" "hook" "post-upgrade" "commands" $remove) }}
{{- end }}
{{- end }}
