# The first control pod fills this Secret. It belongs to the data in the volumes, which also outlast the release.
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}-tokens
  labels: {{- include "onrush.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Release.Name }}-control
  labels: {{- include "onrush.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ .Release.Name }}-tokens
  labels: {{- include "onrush.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ .Release.Name }}-tokens]
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ .Release.Name }}-tokens
  labels: {{- include "onrush.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .Release.Name }}-tokens}
subjects:
  - {kind: ServiceAccount, name: {{ .Release.Name }}-control, namespace: {{ quote .Release.Namespace }}}
