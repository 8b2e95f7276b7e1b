{{- if .Values.keda.enabled }}
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: {{ .Release.Name }}-stats
  labels: {{- include "onrush.labels" . | nindent 4 }}
spec:
  secretTargetRef:
    - {parameter: token, name: {{ .Release.Name }}-tokens, key: stats-token}
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: {{ .Release.Name }}-worker
  labels: {{- include "onrush.workerLabels" . | nindent 4 }}
spec:
  scaleTargetRef: {name: {{ .Release.Name }}-worker}
  minReplicaCount: {{ .Values.keda.minWorkers }}
  maxReplicaCount: {{ .Values.keda.maxWorkers }}
  pollingInterval: 5
  triggers:
    - type: metrics-api
      # With a target of 1 for each pod, the number of pods is the value.
      metricType: AverageValue
      authenticationRef: {name: {{ .Release.Name }}-stats}
      metadata:
        url: https://{{ .Release.Name }}-api.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:7070/v1/stats
        valueLocation: wanted_workers
        targetValue: "1"
        authMode: bearer
        # A node's certificate names its pod, not the Service.
        unsafeSsl: "true"
{{- end }}
