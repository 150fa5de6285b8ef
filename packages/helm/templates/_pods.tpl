{{/* The parts that pods share. */}}

{{- define "ottla.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "ottla.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
  readOnlyRootFilesystem: true
{{- end }}

{{/*
A pod that runs a list of commands as the super user, and fails with the first one that fails. $CONNECT has the options
that a tool needs. Takes a dict with root, component, restartPolicy, commands, and optionally env.
*/}}
{{- define "ottla.toolPod" -}}
{{- $values := .root.Values -}}
metadata:
  labels: {{- include "ottla.selector" (list .root .component) | nindent 4 }}
spec:
  {{- include "ottla.pod" .root | nindent 2 }}
  restartPolicy: {{ .restartPolicy }}
  # The tools keep no state, and a shell ignores SIGTERM as process 1.
  terminationGracePeriodSeconds: 1
  containers:
    - name: {{ .component }}
      {{- include "ottla.container" .root | nindent 6 }}
      command:
        - bash
        - -ec
        - |
          {{- .commands | trim | nindent 10 }}
      env:
        {{- with $values.auth.secret }}
        - name: NODE_PASSWORD
          valueFrom: {secretKeyRef: {name: {{ quote . }}, key: password}}
        {{- end }}
        - name: CONNECT
          value: >-
            --bootstrap-server {{ include "ottla.name" .root }}.{{ include "ottla.domain" .root }}:9091
            --command-config /etc/ottla/config/client.properties
        {{- with .env }}{{ trim . | nindent 8 }}{{ end }}
      resources: {{ toJson $values.toolResources }}
      volumeMounts:
        - {name: config, mountPath: /etc/ottla/config}
        - {name: tmp, mountPath: /tmp}
        {{- if $values.tls.secret }}
        - {name: tls, mountPath: /etc/ottla/tls}
        {{- end }}
  volumes:
    - {name: config, configMap: {name: {{ include "ottla.name" .root }}}}
    - {name: tmp, emptyDir: {medium: Memory}}
    {{- with $values.tls.secret }}
    - {name: tls, secret: {secretName: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}]}}
    {{- end }}
{{- end }}

{{/* A job that Helm waits for. It stays for its log. Takes a dict with root, component, hook and commands. */}}
{{- define "ottla.hook" -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "ottla.metadata" (list .root (print "-" .component) .component) | nindent 2 }}
  annotations:
    helm.sh/hook: {{ .hook }}
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 3600
  template: {{- include "ottla.toolPod" (set . "restartPolicy" "Never") | nindent 4 }}
{{- end }}

{{/* Quotes a word of a command, for the shell and for Kubernetes' own expansion of variables. */}}
{{- define "ottla.word" -}}
'{{ . | replace "'" "'\\''" | replace "$" "$$" }}'
{{- end }}
