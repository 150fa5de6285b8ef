{{- /*
All nodes are in one StatefulSet, because two would roll at the same time and stop two replicas of a partition. Each pod
reads the file with its name, which has its id, roles and addresses. _start.tpl says when it does not.
*/}}
{{- $name := include "ottla.name" . }}
{{- $selector := include "ottla.selector" (list . "node") | fromYaml }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "ottla.metadata" (list . "" "node") | nindent 2 }}
data:
  client.properties: |
    {{- include "ottla.toolSettings" . | fromYaml | include "ottla.properties" | trim | nindent 4 }}
  {{- range until (int .Values.replicas) }}
  {{ $name }}-{{ . }}.properties: |
    #settings={{ include "ottla.settingsHash" $ }}
    {{- include "ottla.serverProperties" (list $ .) | trim | nindent 4 }}
  {{- end }}
  lost-voters: {{ .Values.lostVoters | default list | join "," | quote }}
  quorum: {{ include "ottla.quorum" . }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "ottla.metadata" (list . "" "node") | nindent 2 }}
  annotations:
    ottla/pod: {{ include "ottla.nodePod" . | sha256sum | quote }}
    ottla/quorum: {{ include "ottla.quorum" . }}
    ottla/storage: {{ include "ottla.storage" . | quote }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # No node gets ready alone. A rollout still replaces one pod at a time.
  podManagementPolicy: Parallel
  # Without this line, Kubernetes adds `partition: 0`, and then gives every pod that is deleted in a rollout the new
  # version. With it, that happens only to the pod that is next anyway.
  updateStrategy: {type: RollingUpdate}
  selector: {matchLabels: {{ toJson $selector }}}
  template: {{- include "ottla.nodePod" . | nindent 4 }}
  {{- if .Values.storage.persistent }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ .Values.storage.size }}}}
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
  {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "ottla.metadata" (list . "" "node") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {{ toJson $selector }}}

{{- define "ottla.nodePod" -}}
{{- $name := include "ottla.name" . }}
{{- $selector := include "ottla.selector" (list . "node") | fromYaml -}}
metadata:
  labels: {{ merge (dict) $selector .Values.podLabels | toJson }}
  annotations:
    ottla/settings: {{ include "ottla.settingsHash" . | quote }}
    {{- with .Values.podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- include "ottla.pod" . | nindent 2 }}
  {{- range $field := list "affinity" "priorityClassName" "serviceAccountName" "terminationGracePeriodSeconds" }}
  {{- with get $.Values $field }}
  {{ $field }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  topologySpreadConstraints:
    {{- range $label, $otherwise := .Values.spread }}
    - topologyKey: {{ $label }}
      whenUnsatisfiable: {{ $otherwise }}
      maxSkew: 1
      nodeTaintsPolicy: Honor
      labelSelector: {matchLabels: {{ toJson $selector }}}
    {{- end }}
  containers:
    # Strimzi's dashboards select containers by this name.
    - name: kafka
      {{- include "ottla.container" . | nindent 6 }}
      command:
        - bash
        - -ec
        - |
          {{- include "ottla.start" . | trim | nindent 10 }}
      env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: HOST_IP
          valueFrom: {fieldRef: {fieldPath: status.hostIP}}
        - name: LOST_VOTERS
          valueFrom: {configMapKeyRef: {name: {{ $name }}, key: lost-voters}}
        {{- with .Values.rackLabel }}
        - name: RACK
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ . }}']"}}
        {{- end }}
        {{- with .Values.auth.secret }}
        - name: NODE_PASSWORD
          valueFrom: {secretKeyRef: {name: {{ quote . }}, key: password}}
        {{- end }}
        {{- with .Values.env }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with .Values.tieredStorage.secret }}
      envFrom: [{secretRef: {name: {{ quote . }}}}]
      {{- end }}
      ports:
        - {name: client, containerPort: 9092}
        - {name: http, containerPort: 8080}
      startupProbe:
        exec:
          command:
            - bash
            - -ec
            - |
              {{- include "ottla.confirmStart" . | trim | nindent 14 }}
        periodSeconds: 2
        timeoutSeconds: 10
        # A node may need days to catch up.
        failureThreshold: 1000000000
      readinessProbe:
        httpGet: {port: http, path: /ready, scheme: {{ if .Values.tls.secret }}HTTPS{{ else }}HTTP{{ end }}}
        periodSeconds: 2
        timeoutSeconds: 2
      # /health fails while a node waits for the others or has a failed disk, and a restart would not help then.
      livenessProbe:
        tcpSocket: {port: http}
        failureThreshold: 6
      resources: {{ toJson .Values.resources }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/kafka/data}
        - {name: config, mountPath: /etc/ottla/config}
        - {name: tmp, mountPath: /tmp}
        {{- if .Values.tls.secret }}
        - {name: tls, mountPath: /etc/ottla/tls}
        {{- end }}
        {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 8 }}{{ end }}
    {{- with .Values.sidecars }}{{ toYaml . | nindent 4 }}{{ end }}
  volumes:
    - {name: config, configMap: {name: {{ $name }}}}
    - {name: tmp, emptyDir: {}}
    {{- with .Values.tls.secret }}
    - {name: tls, secret: {secretName: {{ quote . }}}}
    {{- end }}
    {{- if not .Values.storage.persistent }}
    - {name: data, emptyDir: {}}
    {{- end }}
    {{- with .Values.extraVolumes }}{{ toYaml . | nindent 4 }}{{ end }}
{{- end }}
