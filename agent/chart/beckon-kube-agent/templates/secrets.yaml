# The agent stores its key and certificate here. The chart creates the Secret because
# RBAC cannot limit "create" to one name. It must never set data, not even to {}:
# upgrades and rollbacks preserve the fields that the chart does not set.
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}-identity
  {{- include "beckon-kube-agent.metadata" . | nindent 2 }}
type: Opaque
{{- with .Values.join.token }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $.Release.Name }}-join
  {{- include "beckon-kube-agent.metadata" $ | nindent 2 }}
type: Opaque
stringData:
  token: {{ quote . }}
{{- end }}
{{- with .Values.proxy.credentials }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $.Release.Name }}-proxy
  {{- include "beckon-kube-agent.metadata" $ | nindent 2 }}
type: Opaque
stringData:
  credentials: {{ quote . }}
{{- end }}
{{- if not (has .Values.proxy.ca (list "" "system")) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}-proxy-ca
  {{- include "beckon-kube-agent.metadata" . | nindent 2 }}
type: Opaque
stringData:
  ca.crt: {{ quote .Values.proxy.ca }}
{{- end }}
