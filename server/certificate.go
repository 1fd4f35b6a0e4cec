package server

import (
	"context"
	"crypto/tls"
	"slices"

	"github.com/beckon-fleet/beckon/api"
)

// operatorTLSConfig returns the TLS configuration of the operator listener. It
// serves the certificate in Config.TLSCertFile for the host names that this
// certificate covers. For other host names, and for clients that pin the fleet CA,
// it serves the server certificate issued by the fleet CA.
func (s *Server) operatorTLSConfig() *tls.Config {
	config := s.tlsConfig(tls.NoClientCert)
	if s.certificate == nil {
		return config
	}
	config.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		cert := s.certificate.For(hello.ServerName)
		if cert == nil || slices.Contains(hello.SupportedProtos, api.PinnedALPN) {
			return s.fleetCertificate(hello)
		}
		return cert, nil
	}
	return config
}

func (s *Server) reloadCertificate(context.Context) error {
	if s.certificate != nil {
		s.certificate.Reload()
	}
	return nil
}
