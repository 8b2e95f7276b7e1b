{{- define "onrush.labels" -}}
app.kubernetes.io/name: onrush
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "onrush.controlLabels" -}}
{{ include "onrush.labels" . }}
app.kubernetes.io/component: control
{{- end }}

{{- define "onrush.workerLabels" -}}
{{ include "onrush.labels" . }}
app.kubernetes.io/component: worker
{{- end }}

{{- define "onrush.controlDomain" -}}
{{ .Release.Name }}-control.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* At most three, so that further control pods do not restart the others. */}}
{{- define "onrush.seeds" -}}
{{- range $index := until (int (min 3 .Values.control.replicas)) -}}
{{ if $index }},{{ end }}{{ $.Release.Name }}-control-{{ $index }}.{{ include "onrush.controlDomain" $ }}:7071
{{- end }}
{{- end }}

{{- define "onrush.checksum" -}}
checksum/files: {{ include (print .Template.BasePath "/files.yaml") . | sha256sum }}
{{- end }}

{{/* What the pods of both kinds have in common. */}}
{{- define "onrush.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  # Otherwise each start would make the node's keys readable by the group.
  fsGroupChangePolicy: OnRootMismatch
{{- end }}

{{- define "onrush.volumes" -}}
- {name: files, configMap: {name: {{ .Release.Name }}-files}}
- {name: tmp, emptyDir: {}}
{{- with .Values.gateway.tlsSecret }}
- {name: tls, secret: {secretName: {{ quote . }}}}
{{- end }}
{{- end }}

{{- define "onrush.restricted" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
seccompProfile: {type: RuntimeDefault}
{{- end }}

{{/* The container of a node. It ends with `env`, so that the caller can add variables. */}}
{{- define "onrush.node" -}}
name: onrush
image: {{ quote .Values.image }}
args:
  - start
  - --config=/etc/onrush/onrush.toml
  {{- if .Values.programs }}
  - --process-isolation=available
  {{- end }}
  {{- if .Values.gateway.tlsSecret }}
  - --tls-cert=/var/run/tls/tls.crt
  - --tls-key=/var/run/tls/tls.key
  {{- end }}
ports:
  - {name: gateway, containerPort: 8080}
  - {name: api, containerPort: 7070}
  - {name: peer, containerPort: 7071}
  - {name: gossip, containerPort: 7071, protocol: UDP}
readinessProbe:
  httpGet: {path: /readyz, port: gateway, scheme: HTTPS}
  periodSeconds: 2
  timeoutSeconds: 5
lifecycle:
  preStop: {sleep: {seconds: 5}}
securityContext:
  {{- if .Values.programs }}
  privileged: true
  readOnlyRootFilesystem: true
  {{- else }}
  {{- include "onrush.restricted" . | nindent 2 }}
  {{- end }}
volumeMounts:
  - {name: data, mountPath: /data}
  - {name: tmp, mountPath: /tmp}
  - {name: files, mountPath: /etc/onrush, readOnly: true}
  - {name: token, mountPath: /var/run/onrush, readOnly: true}
  {{- if .Values.gateway.tlsSecret }}
  - {name: tls, mountPath: /var/run/tls, readOnly: true}
  {{- end }}
env:
  - {name: ONRUSH_DATA_DIR, value: /data/node}
  - {name: ONRUSH_SEEDS, value: {{ include "onrush.seeds" . | quote }}}
  - {name: POD_IPS, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}
  # Empty, and so ignored, unless Kubernetes copies this label from the machine to the pod.
  - name: ONRUSH_ZONE
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
{{- end }}
