{{- /* Keeps the cluster balanced, and is the place to run tools by hand. `ottla restore` needs the keys for S3. */}}
{{- $balance := print "exec ottla balance $CONNECT --watch --throttle " .Values.balance.throttle }}
{{- $command := ternary $balance "exec sleep infinity" .Values.balance.enabled }}
{{- $pod := dict "root" . "component" "admin" "restartPolicy" "Always" "commands" $command "likeNode" true }}
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "ottla.metadata" (list . "-admin" "admin") | nindent 2 }}
spec:
  replicas: 1
  # A cluster should have only one balancer.
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- include "ottla.selector" (list . "admin") | nindent 6 }}
  template: {{- include "ottla.toolPod" $pod | nindent 4 }}
