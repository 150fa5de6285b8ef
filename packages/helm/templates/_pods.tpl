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
{{- $image := .Values.image -}}
image: "{{ $image.repository }}:{{ $image.tag | default .Chart.AppVersion }}{{ with $image.digest }}@{{ . }}{{ end }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
  readOnlyRootFilesystem: true
{{- end }}

{{/*
A pod that runs a list of commands as the super user, and fails with the first one that fails. $CONNECT has the options
that a tool needs. Takes a dict with root, component, restartPolicy and commands, and optionally:

  env          further variables
  likeNode     gives it the variables, the extra volumes and the service account of the nodes
  privateKey   gives it their certificate and its key
  optional     lets it start although secrets or ConfigMaps are missing, and leaves out the service account
*/}}
{{- define "ottla.toolPod" -}}
metadata:
  labels: {{ include "ottla.toolLabels" . }}
spec: {{- include "ottla.toolSpec" . | nindent 2 }}
{{- end }}

{{- define "ottla.toolLabels" -}}
{{- $selector := include "ottla.selector" (list .root .component) | fromYaml -}}
{{ merge $selector (.root.Values.toolPodLabels | default dict) | toJson }}
{{- end }}

{{- define "ottla.toolSpec" -}}
{{- $values := .root.Values }}
{{- $optional := .optional | default false }}
{{- $extras := ternary (pick $values "env" "extraVolumes" "extraVolumeMounts" | deepCopy) dict (hasKey . "likeNode") }}
{{- if $optional }}
  {{- range $extras.env }}
    {{- $from := .valueFrom | default dict }}
    {{- with $from.secretKeyRef | default $from.configMapKeyRef }}{{ $_ := set . "optional" true }}{{ end }}
  {{- end }}
  {{- range $extras.extraVolumes }}
    {{- with .secret | default .configMap }}{{ $_ := set . "optional" true }}{{ end }}
  {{- end }}
{{- end }}
{{- include "ottla.pod" .root }}
{{- if and .likeNode (not $optional) $values.serviceAccountName }}
serviceAccountName: {{ quote $values.serviceAccountName }}
{{- end }}
restartPolicy: {{ .restartPolicy }}
# The tools keep no state, and a shell ignores SIGTERM as process 1.
terminationGracePeriodSeconds: 1
containers:
  - name: {{ .component }}
    {{- include "ottla.container" .root | nindent 4 }}
    command:
      - bash
      - -ec
      - |
        {{- .commands | trim | nindent 8 }}
    env:
      {{- with $values.auth.secret }}
      - name: NODE_PASSWORD
        valueFrom: {secretKeyRef: {name: {{ quote . }}, key: password, optional: {{ $optional }}}}
      {{- end }}
      - name: CONNECT
        value: >-
          --bootstrap-server {{ include "ottla.name" .root }}.{{ include "ottla.domain" .root }}:9091
          --command-config /etc/ottla/config/client.properties
      {{- with .env }}{{ trim . | nindent 6 }}{{ end }}
      {{- with $extras.env }}{{ toYaml . | nindent 6 }}{{ end }}
    {{- if and .likeNode $values.tieredStorage.secret }}
    envFrom: [{secretRef: {name: {{ quote $values.tieredStorage.secret }}, optional: {{ $optional }}}}]
    {{- end }}
    resources: {{ toJson $values.toolResources }}
    volumeMounts:
      - {name: config, mountPath: /etc/ottla/config}
      - {name: tmp, mountPath: /tmp}
      {{- if $values.tls.secret }}
      - {name: tls, mountPath: /etc/ottla/tls}
      {{- end }}
      {{- range $extras.extraVolumeMounts }}
      {{- if ne .name "data" }}
      - {{ toJson . }}
      {{- end }}
      {{- end }}
volumes:
  - {name: config, configMap: {name: {{ include "ottla.name" .root }}, optional: {{ $optional }}}}
  - {name: tmp, emptyDir: {medium: Memory}}
  {{- with $values.tls.secret }}
  - name: tls
    secret:
      secretName: {{ quote . }}
      optional: {{ $optional }}
      {{- if not $.privateKey }}
      items: [{key: ca.crt, path: ca.crt}]
      {{- end }}
  {{- end }}
  {{- with $extras.extraVolumes }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}

{{/* Quotes a word of a command, for the shell and for Kubernetes' own expansion of variables. */}}
{{- define "ottla.word" -}}
'{{ . | replace "'" "'\\''" | replace "$" "$$" }}'
{{- end }}
