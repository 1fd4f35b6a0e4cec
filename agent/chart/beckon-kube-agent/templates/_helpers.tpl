{{- define "beckon-kube-agent.selectorLabels" -}}
app.kubernetes.io/name: beckon-kube-agent
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "beckon-kube-agent.labels" -}}
{{ include "beckon-kube-agent.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | replace "+" "_" | trunc 63 | trimAll "-_." | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service | quote }}
{{- end }}

{{/* The metadata fields that all namespaced objects share. */}}
{{- define "beckon-kube-agent.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "beckon-kube-agent.labels" . | nindent 2 }}
{{- end }}

{{/*
The name of cluster-scoped objects. Namespaces and releases cannot contain colons,
so it is unique to the release.
*/}}
{{- define "beckon-kube-agent.clusterScopedName" -}}
beckon:{{ .Release.Namespace }}:{{ .Release.Name }}
{{- end }}

{{- define "beckon-kube-agent.image" -}}
{{- if .Values.image.digest -}}
{{ .Values.image.repository }}@{{ .Values.image.digest }}
{{- else -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default (.Chart.AppVersion | replace "+" "_") }}
{{- end }}
{{- end }}

{{/*
Converts a memory limit in Mi or Gi to a GOMEMLIMIT. The remaining 20% is for memory
that the Go runtime does not count, such as the binary.
*/}}
{{- define "beckon-kube-agent.goMemLimit" -}}
{{- $mebibytes := mul (regexFind "^[0-9]+" . | atoi) (hasSuffix "Gi" . | ternary 1024 1) -}}
{{ div (mul $mebibytes 80) 100 }}MiB
{{- end }}

{{/* Checks the rules for which the schema cannot give a helpful message. */}}
{{- define "beckon-kube-agent.validate" -}}
{{- $hint := "run 'beckon token create --kubernetes' to get a complete Helm command" }}
{{- if .Release.IsUpgrade }}
  {{- $hint = "pass --reset-then-reuse-values to keep the release's values" }}
{{- end }}
{{- $join := .Values.join }}
{{- $proxy := .Values.proxy }}
{{- if not .Values.server.url }}
  {{- fail (print "server.url is required: " $hint) }}
{{- else if not .Values.server.caSHA256 }}
  {{- fail (print "server.caSHA256 is required: " $hint) }}
{{- else if and .Release.IsInstall (not $join.token) (not $join.existingSecret) }}
  {{- fail (print "join.token or join.existingSecret is required: " $hint) }}
{{- else if and $join.token $join.existingSecret }}
  {{- fail "join.token and join.existingSecret are both set: set one of them to an empty string" }}
{{- else if contains "@" $proxy.url }}
  {{- fail "proxy.url must not contain credentials: use proxy.credentials or proxy.existingSecret" }}
{{- else if and $proxy.credentials $proxy.existingSecret }}
  {{- fail "proxy.credentials and proxy.existingSecret are both set: set one of them to an empty string" }}
{{- else if and $proxy.credentials (not (contains ":" $proxy.credentials)) }}
  {{- fail "proxy.credentials must have the form USER:PASSWORD" }}
{{- else if and (or $proxy.credentials $proxy.existingSecret) (not $proxy.url) }}
  {{- fail "proxy.url is required if proxy.credentials or proxy.existingSecret is set" }}
{{- end }}
{{- end }}
