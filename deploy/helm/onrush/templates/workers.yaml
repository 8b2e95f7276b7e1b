{{- $fixed := not (kindIs "invalid" .Values.workers.replicas) }}
{{- if and $fixed .Values.keda.enabled }}
{{- fail "workers.replicas: KEDA sets the number of workers; use keda.minWorkers instead" }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-worker
  labels: {{- include "onrush.workerLabels" . | nindent 4 }}
spec:
  {{- if $fixed }}
  replicas: {{ .Values.workers.replicas }}
  {{- end }}
  selector:
    matchLabels: {{- include "onrush.workerLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "onrush.workerLabels" . | nindent 8 }}
      annotations: {{- include "onrush.checksum" . | nindent 8 }}
    spec:
      {{- include "onrush.pod" . | nindent 6 }}
      nodeSelector: {{ toJson .Values.workers.nodeSelector }}
      tolerations: {{ toJson .Values.workers.tolerations }}
      containers:
        - {{- include "onrush.node" . | nindent 10 }}
            - {name: ONRUSH_EPHEMERAL, value: "true"}
            - {name: ONRUSH_JOIN_TOKEN, value: "@/var/run/onrush/join-token"}
            - {name: ONRUSH_ADVERTISE, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
          command: [tini, -s, --, sh, /etc/onrush/start-node.sh]
          resources: {{ toJson .Values.workers.resources }}
      volumes:
        {{- include "onrush.volumes" . | nindent 8 }}
        - {name: data, emptyDir: {}}
        # The pod starts once the Secret has this key.
        - name: token
          secret:
            secretName: {{ .Release.Name }}-tokens
            items: [{key: ephemeral-token, path: join-token}]
