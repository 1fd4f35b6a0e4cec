package server

import (
	"context"
	"crypto/tls"
	"slices"

	"github.com/beckon-fleet/beckon/api"
)

// operatorTLSConfig serves Config.TLSCertFile for the names that it covers.
// Other names, and clients that pin the fleet CA, get the fleet's
// certificate.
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
