{{- if .Values.keda.enabled }}
{{- if not (kindIs "bool" .Values.keda.verifyCertificate) }}
{{- fail "keda.verifyCertificate: set true once KEDA trusts the cluster's ca.pem, or false to skip verification" }}
{{- end }}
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
  # A node's certificate names its pod, not the Service. The highest value counts, so any pod can add workers.
  triggers:
    {{- range $index := until (int .Values.control.replicas) }}
    - type: metrics-api
      # With a target of 1 for each pod, the number of pods is the value.
      metricType: AverageValue
      authenticationRef: {name: {{ $.Release.Name }}-stats}
      metadata:
        url: https://{{ $.Release.Name }}-control-{{ $index }}.{{ include "onrush.controlDomain" $ }}:7070/v1/stats
        valueLocation: wanted_workers
        targetValue: "1"
        authMode: bearer
        unsafeSsl: {{ not $.Values.keda.verifyCertificate | quote }}
    {{- end }}
{{- end }}
