{{- if lt (int .Values.control.replicas) 1 }}
{{- fail "control.replicas: expected at least 1; three survive the loss of one" }}
{{- end }}
{{- /* Its pods get a label of at most 63 characters: the name of the StatefulSet, and 11 more. */}}
{{- if gt (len .Release.Name) 44 }}
{{- fail "the name of the release is too long: expected at most 44 characters, or no control pod could be created" }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}-control
  labels: {{- include "onrush.controlLabels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}-control
  replicas: {{ .Values.control.replicas }}
  # A pod must be able to return while an earlier one is down. Upgrades still replace one at a time.
  podManagementPolicy: Parallel
  # Time for a restarted voter to catch up, before an upgrade stops the next.
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "onrush.controlLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "onrush.controlLabels" . | nindent 8 }}
      annotations:
        {{- include "onrush.checksum" . | nindent 8 }}
        kubectl.kubernetes.io/default-container: onrush
    spec:
      {{- include "onrush.pod" . | nindent 6 }}
      serviceAccountName: {{ .Release.Name }}-control
      nodeSelector: {{ toJson .Values.control.nodeSelector }}
      tolerations: {{ toJson .Values.control.tolerations }}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {{- include "onrush.controlLabels" . | nindent 14 }}
        # Only a preference: a requirement would exclude machines without a zone.
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "onrush.controlLabels" . | nindent 14 }}
      containers:
        - {{- include "onrush.node" . | nindent 10 }}
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ONRUSH_ADVERTISE, value: "$(POD).{{ include "onrush.controlDomain" . }}"}
          command: [tini, -s, --, sh, /etc/onrush/start-control.sh]
          resources: {{ toJson .Values.control.resources }}
        - name: tokens
          image: {{ quote .Values.image }}
          command: [tini, -s, --, sh, /etc/onrush/store-tokens.sh]
          env:
            - {name: ONRUSH_DATA_DIR, value: /data/node}
            - name: SECRET_URL
              value: https://kubernetes.default.svc/api/v1/namespaces/{{ .Release.Namespace }}/secrets/{{ .Release.Name }}-tokens
          securityContext: {{- include "onrush.restricted" . | nindent 12 }}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 256Mi}
          volumeMounts:
            - {name: data, mountPath: /data, readOnly: true}
            - {name: files, mountPath: /etc/onrush, readOnly: true}
            - {name: account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
      volumes:
        {{- include "onrush.volumes" . | nindent 8 }}
        - name: token
          secret:
            secretName: {{ .Release.Name }}-tokens
            items: [{key: join-token, path: join-token}]
            optional: true
        # Not mounted automatically: the container that runs functions gets no access to Kubernetes.
        - name: account
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.control.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.control.storage }}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}-control
  labels: {{- include "onrush.controlLabels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "onrush.controlLabels" . | nindent 6 }}
