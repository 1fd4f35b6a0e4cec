{{- include "beckon-kube-agent.validate" . }}
{{- $proxy := .Values.proxy }}
{{- $hasProxyCredentials := or $proxy.credentials $proxy.existingSecret }}
{{- $hasProxyCAFile := not (has $proxy.ca (list "" "system")) }}
{{- $labels := include "beckon-kube-agent.labels" . | fromYaml }}
{{- /* The agent reads the token and the proxy's CA only when it starts. */}}
{{- $annotations := dict "checksum/secrets" (print .Values.join.token $proxy.ca | sha256sum) -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name | quote }}
  {{- include "beckon-kube-agent.metadata" . | nindent 2 }}
spec:
  # Two pods must not use the same identity at once.
  replicas: 1
  strategy:
    type: Recreate
  selector:
    matchLabels:
      {{- include "beckon-kube-agent.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge $labels (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      annotations:
        {{- merge $annotations (.Values.podAnnotations | default dict) | toYaml | nindent 8 }}
    spec:
      serviceAccountName: {{ .Release.Name | quote }}
      enableServiceLinks: false
      # The image sets the user. Omitting runAsUser lets OpenShift assign another.
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: agent
          image: {{ include "beckon-kube-agent.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [run]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          # FallbackToLogsOnError would copy the approval code into the pod's status.
          terminationMessagePolicy: File
          env:
            - name: BECKON_SERVER
              value: {{ .Values.server.url | quote }}
            - name: BECKON_CA_SHA256
              value: {{ .Values.server.caSHA256 | quote }}
            - name: BECKON_TOKEN
              valueFrom:
                secretKeyRef:
                  name: {{ .Values.join.existingSecret | default (print .Release.Name "-join") | quote }}
                  key: token
                  optional: true
            - name: BECKON_TIER
              value: {{ .Values.access.tier | quote }}
            - name: BECKON_NAMESPACE
              value: {{ .Release.Namespace | quote }}
            - name: BECKON_RELEASE
              value: {{ .Release.Name | quote }}
            - name: BECKON_IDENTITY_SECRET
              value: {{ .Release.Name }}-identity
            - name: BECKON_TERMINATION_LOG
              value: /dev/termination-log
            - name: BECKON_TRANSPORT
              value: {{ .Values.transport }}
            {{- with $proxy.url }}
            - name: HTTPS_PROXY
              value: {{ quote . }}
            {{- end }}
            {{- with $proxy.noProxy }}
            - name: NO_PROXY
              value: {{ quote . }}
            {{- end }}
            {{- if $hasProxyCredentials }}
            - name: BECKON_PROXY_CREDENTIALS
              value: /etc/beckon/proxy/credentials
            {{- end }}
            {{- if $proxy.ca }}
            - name: BECKON_PROXY_CA
              value: {{ $hasProxyCAFile | ternary "/etc/beckon/proxy-ca/ca.crt" "system" }}
            {{- end }}
            {{- with ((.Values.resources).limits).memory }}
            - name: GOMEMLIMIT
              value: {{ include "beckon-kube-agent.goMemLimit" . }}
            {{- end }}
          {{- with .Values.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
      {{- if or $hasProxyCredentials $hasProxyCAFile }}
          volumeMounts:
            {{- if $hasProxyCredentials }}
            - name: proxy
              mountPath: /etc/beckon/proxy
              readOnly: true
            {{- end }}
            {{- if $hasProxyCAFile }}
            - name: proxy-ca
              mountPath: /etc/beckon/proxy-ca
              readOnly: true
            {{- end }}
      volumes:
        {{- if $hasProxyCredentials }}
        - name: proxy
          secret:
            secretName: {{ $proxy.existingSecret | default (print .Release.Name "-proxy") | quote }}
            items:
              - key: credentials
                path: credentials
        {{- end }}
        {{- if $hasProxyCAFile }}
        - name: proxy-ca
          secret:
            secretName: {{ .Release.Name }}-proxy-ca
        {{- end }}
      {{- end }}
      {{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" "affinity" }}
      {{- with index $.Values $field }}
      {{ $field }}:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
