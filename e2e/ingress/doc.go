// Package ingress tests routes, certificates and zero-downtime deploys with a real
// Caddy, Docker engine and ACME server.
package ingress
