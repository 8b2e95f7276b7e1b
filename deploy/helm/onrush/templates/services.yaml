apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-gateway
  labels: {{- include "onrush.labels" . | nindent 4 }}
spec:
  type: {{ .Values.gateway.serviceType }}
  selector: {{- include "onrush.labels" . | nindent 4 }}
  ports:
    - {name: gateway, port: 8080, targetPort: gateway}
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
