# "beckon token create --kubernetes" prints a Helm command with the required values.
# Guide: https://github.com/beckon-fleet/beckon/blob/main/docs/kubernetes.md

server:
  # URL of the server's agent API, such as https://beckon.example.com:8443. Required.
  url: ""
  # SHA-256 fingerprint of the server's CA, as 64 hex digits. Required.
  caSHA256: ""

# One of these is required to install. The agent needs neither after it has joined.
join:
  # Single-use join token.
  token: ""
  # Name of a Secret in the release's namespace that has the token under the key "token".
  existingSecret: ""

access:
  # What the agent may read. The server can lower the tier but cannot raise it.
  #   0: the cluster's UID and version
  #   1: adds nodes, storage classes and ingress classes
  #   2: adds namespaces, workloads, pods, services, ingresses and volume claims
  tier: 2

image:
  repository: ghcr.io/beckon-fleet/beckon-kube-agent
  # Default: the chart's version.
  tag: ""
  # Takes precedence over the tag. Example: sha256:0123...
  digest: ""
  pullPolicy: IfNotPresent

# Example: [{name: registry-credentials}]
imagePullSecrets: []

# The proxy applies to the Beckon server only, never to the Kubernetes API.
proxy:
  # An http, https or socks5 URL without credentials, such as http://proxy.corp:3128.
  url: ""
  # Comma-separated hosts, domains and CIDRs to connect to directly.
  noProxy: ""
  # USER:PASSWORD. The chart stores it in a Secret.
  credentials: ""
  # Name of a Secret in the release's namespace that has USER:PASSWORD under the key
  # "credentials".
  existingSecret: ""
  # CA of an HTTPS or TLS-intercepting proxy: PEM certificates, or "system" for the
  # public roots in the image.
  ca: ""

# How the agent receives notifications: auto, stream, long_poll or interval.
transport: auto

resources:
  requests:
    cpu: 10m
    memory: 64Mi
  limits:
    # In Mi or Gi. The chart sets GOMEMLIMIT to 80% of it.
    memory: 256Mi

nodeSelector:
  kubernetes.io/os: linux
tolerations: []
affinity: {}
priorityClassName: ""
podLabels: {}
podAnnotations: {}
