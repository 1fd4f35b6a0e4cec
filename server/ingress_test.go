package server

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/internal/durable/durabletest"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

// deployBodyWithRoute returns the body of a deploy with one route for NAME.test.
func deployBodyWithRoute(name, nodeName string) string {
	return fmt.Sprintf(`{"node": %q, "spec": {"services": {%q: {"image": "x", "pull_policy": "never",
		"routes": [{"host": "%[2]s.test", "port": 80}]}}}}`, nodeName, name)
}

// certificateBody returns the body of a certificate upload, and part of its key.
func certificateBody(t testing.TB) (body, key string) {
	req := servertest.Certificate(t, time.Now().Add(-time.Hour), "shop.test")
	body = fmt.Sprintf(`{"certificate": %q, "private_key": %q}`, req.Certificate, req.PrivateKey)
	return body, strings.Split(req.PrivateKey, "\n")[1]
}

func TestCertificateKeyIsConfidential(t *testing.T) {
	t.Parallel()
	s := startServer(t, Config{})
	body, key := certificateBody(t)
	stored := s.asAdmin("PUT", "/api/v1/certificates/site", body)
	stored.decode(t, 200, &api.Certificate{})
	rejected := s.asAdmin("PUT", "/api/v1/certificates/site", strings.ReplaceAll(body, "CERTIFICATE", key))
	rejected.wantError(t, "invalid certificate", api.Invalid)
	places := durabletest.Files(t, s.cfg.DataDir) // includes the audit log and events
	places["response"], places["error"] = string(stored.body), string(rejected.body)
	places["list"] = string(s.asAdmin("GET", api.ListCertificates.Path, "").body)
	for name, content := range places {
		if strings.Contains(content, key) {
			t.Errorf("%s contains the private key", name)
		}
	}
}
