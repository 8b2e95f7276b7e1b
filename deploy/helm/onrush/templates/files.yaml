apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-files
  labels: {{- include "onrush.labels" . | nindent 4 }}
data:
  {{- (.Files.Glob "files/*").AsConfig | nindent 2 }}
  onrush.toml: |
    {{- .Values.settings | trim | nindent 4 }}
    {{- if .Values.printFunctionLogs }}
    [tune.worker.logs]
    print = true
    {{- end }}
