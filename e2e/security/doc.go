// Package security tests secret handling, SSH access and the TLS configuration
// of the compiled binaries.
package security
