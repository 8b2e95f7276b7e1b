{{- $gateway := .Values.gateway }}
{{- if and $gateway.externalTrafficPolicy (eq $gateway.serviceType "ClusterIP") }}
{{- fail "gateway.externalTrafficPolicy: needs gateway.serviceType LoadBalancer or NodePort" }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-gateway
  labels: {{- include "onrush.labels" . | nindent 4 }}
  {{- with $gateway.annotations }}
  annotations:
    {{- range $name, $value := . }}
    {{ quote $name }}: {{ quote $value }}
    {{- end }}
  {{- end }}
spec:
  type: {{ $gateway.serviceType }}
  {{- with $gateway.externalTrafficPolicy }}
  externalTrafficPolicy: {{ quote . }}
  {{- end }}
  {{- with $gateway.ipFamilyPolicy }}
  ipFamilyPolicy: {{ quote . }}
  {{- end }}
  selector: {{- include "onrush.labels" . | nindent 4 }}
  ports:
    - {name: gateway, port: {{ $gateway.port | default 8080 }}, targetPort: gateway}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-api
  labels: {{- include "onrush.labels" . | nindent 4 }}
spec:
  selector: {{- include "onrush.controlLabels" . | nindent 4 }}
  ports:
    - {name: api, port: 7070, targetPort: api}
---
# Gives each control pod its name, which the others need before it is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-control
  labels: {{- include "onrush.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "onrush.controlLabels" . | nindent 4 }}
  ports:
    - {name: peer, port: 7071, targetPort: peer}
