package conformance

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// heartbeatJSON is minimalHeartbeat as JSON.
const heartbeatJSON = `{"cpu_cores": 1, "mem_bytes": 1073741824, "disk_bytes": 1073741824}`

func (s *serverFixture) checkTLSVersion(ctx context.Context) error {
	u, err := url.Parse(s.URL)
	if err != nil {
		return err
	}
	address := net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443"))
	handshake := func(maxVersion uint16) error {
		d := tls.Dialer{Config: &tls.Config{MaxVersion: maxVersion, InsecureSkipVerify: true}}
		conn, err := d.DialContext(ctx, "tcp", address)
		if err == nil {
			err = conn.Close()
		}
		return err
	}
	if err := handshake(tls.VersionTLS13); err != nil {
		return expected("a handshake with TLS 1.3", err)
	}
	if handshake(tls.VersionTLS12) == nil {
		return expected("TLS 1.2 to be rejected", "a connection")
	}
	return nil
}

func (s *serverFixture) checkServerCertificate(ctx context.Context) error {
	t, err := s.createToken(ctx, api.CreateJoinTokenRequest{})
	if err != nil {
		return err
	}
	anonymous := s.dial(t.CASHA256, nil, agentHeaders())
	if _, err := client.Call(ctx, anonymous, api.GetTrust, api.TrustRequest{}); err != nil {
		return expected("a server certificate that matches the join token's CA pin", err)
	}
	return nil
}

func (s *serverFixture) checkClientCertificateErrors(ctx context.Context, n *node) error {
	key, _, err := newKey()
	if err != nil {
		return err
	}
	now := time.Now()
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		NotBefore:    now.Add(-time.Hour),
		NotAfter:     now.Add(time.Hour),
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	template.Subject.CommonName = n.id
	der, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	if err != nil {
		return err
	}
	for _, c := range []struct {
		what        string
		certificate *tls.Certificate
		code        api.Code
	}{
		{"a heartbeat without a certificate", nil, api.CertificateMissing},
		{
			"a heartbeat with a self-signed certificate",
			&tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, api.CertificateInvalid,
		},
	} {
		_, err := client.Call(ctx, s.dial(n.pin, c.certificate, agentHeaders()), api.Heartbeat, minimalHeartbeat)
		if err := expectCode(c.what, err, c.code); err != nil {
			return err
		}
	}
	return nil
}

func (s *serverFixture) checkRoutingErrors(ctx context.Context, n *node) error {
	for _, c := range []struct {
		method, path string
		code         api.Code
	}{
		{http.MethodGet, "/agent/v1/nowhere", api.NotFound},
		{http.MethodDelete, api.Heartbeat.Path, api.MethodNotAllowed},
	} {
		resp, err := sendRaw(ctx, n.Client, c.method, c.path, "")
		if err != nil {
			return err
		}
		if err := expectCode(c.method+" "+c.path, resp.apiError(), c.code); err != nil {
			return err
		}
	}
	return nil
}

func (s *serverFixture) checkResponseHeaders(ctx context.Context, n *node) error {
	polled, err := client.Call(ctx, n.Client, api.GetCursors, api.CursorsRequest{})
	if err != nil {
		return err
	}
	ids := map[string]bool{}
	required := []string{api.HeaderProtocolMin, api.HeaderProtocolMax, api.HeaderRequestID, "Date", "Vary"}
	// These paths return 200, 304 and 404.
	for _, path := range []string{api.GetTrust.Path, api.GetCursors.Path, "/agent/v1/nowhere"} {
		resp, err := sendRaw(ctx, n.Client, http.MethodGet, path, "", "If-None-Match", polled.ETag())
		if err != nil {
			return err
		}
		for _, name := range required {
			if resp.Header.Get(name) == "" {
				return expected(fmt.Sprintf("%s with a %d", name, resp.StatusCode), "none")
			}
		}
		cache := resp.Header.Get("Cache-Control")
		if !strings.Contains(cache, "no-store") || !strings.Contains(cache, "no-transform") {
			return expected(fmt.Sprintf("Cache-Control: no-store, no-transform with a %d", resp.StatusCode),
				fmt.Sprintf("%q", cache))
		}
		if id := resp.Header.Get(api.HeaderRequestID); ids[id] {
			return expected("a unique "+api.HeaderRequestID+" for each request", id+" twice")
		}
		ids[resp.Header.Get(api.HeaderRequestID)] = true
	}
	return nil
}

func (s *serverFixture) checkJSONBodies(ctx context.Context, n *node) error {
	resp, err := sendRaw(ctx, n.Client, http.MethodPost,
		api.Heartbeat.Path, `{"future_field": {"a": 1}, `+heartbeatJSON[1:])
	if err != nil {
		return err
	}
	if resp.apiError() != nil {
		return expected("a heartbeat with an unknown field to be accepted", summarize(resp.apiError()))
	}
	for what, body := range map[string]string{
		"two JSON values in a body": heartbeatJSON + heartbeatJSON,
		"a truncated body":          heartbeatJSON[:20],
		"a duplicate field":         `{"cpu_cores": 2, ` + heartbeatJSON[1:],
		"a field in the wrong case": `{"CPU_CORES": 2, ` + heartbeatJSON[1:],
	} {
		if resp, err = sendRaw(ctx, n.Client, http.MethodPost, api.Heartbeat.Path, body); err != nil {
			return err
		}
		if err := expectCode(what, resp.apiError(), api.Invalid); err != nil {
			return err
		}
	}
	return nil
}

func (s *serverFixture) checkBodyEncodings(ctx context.Context, n *node) error {
	var compressed bytes.Buffer
	z := gzip.NewWriter(&compressed)
	if _, err := z.Write([]byte(heartbeatJSON)); err != nil {
		return err
	}
	if err := z.Close(); err != nil {
		return err
	}
	resp, err := sendRaw(ctx, n.Client, http.MethodPost,
		api.Heartbeat.Path, compressed.String(), "Content-Encoding", "gzip")
	if err != nil {
		return err
	}
	if resp.apiError() != nil {
		return expected("a gzip-compressed heartbeat to be accepted", summarize(resp.apiError()))
	}
	resp, err = sendRaw(ctx, n.Client, http.MethodPost, api.Heartbeat.Path,
		heartbeatJSON, "Content-Encoding", "br")
	if err != nil {
		return err
	}
	if err := expectCode("a body with Content-Encoding: br", resp.apiError(), api.EncodingUnsupported); err != nil {
		return err
	}
	large := heartbeatJSON + strings.Repeat(" ", api.MaxBody)
	if resp, err = sendRaw(ctx, n.Client, http.MethodPost, api.Heartbeat.Path, large); err != nil {
		return err
	}
	return expectCode("a body of more than 1 MiB", resp.apiError(), api.TooLarge)
}

func (s *serverFixture) checkErrorFormat(ctx context.Context, n *node) error {
	anonymous := s.dial(n.pin, nil, agentHeaders())
	resp, err := sendRaw(ctx, anonymous, http.MethodGet, api.FetchCommands.Path, "")
	if err != nil {
		return err
	}
	if resp.Header.Get("WWW-Authenticate") == "" {
		return expected("WWW-Authenticate with a 401", "none")
	}
	var problem map[string]any
	contentType := resp.Header.Get("Content-Type")
	if contentType != "application/problem+json" || json.Unmarshal(resp.body, &problem) != nil {
		return expected("application/problem+json", fmt.Sprintf("%s: %s", contentType, api.Truncate(string(resp.body), 200)))
	}
	want := map[string]any{
		"code":     "certificate_missing",
		"status":   401.0,
		"action":   "retry_slowly",
		"type":     "/problems/certificate_missing",
		"title":    "Unauthorized",
		"instance": "urn:uuid:" + resp.Header.Get(api.HeaderRequestID),
	}
	for field, value := range want {
		if problem[field] != value {
			return expected(fmt.Sprintf("%s: %v in the error body", field, value), problem[field])
		}
	}
	if detail, _ := problem["detail"].(string); detail == "" {
		return expected("a detail field in the error body", "none")
	}
	return nil
}

// futureProtocol is a protocol version that no server supports.
const futureProtocol = "999"

func (s *serverFixture) checkUnsupportedProtocol(ctx context.Context) error {
	t, err := s.createToken(ctx, api.CreateJoinTokenRequest{AutoApprove: true})
	if err != nil {
		return err
	}
	_, csr, err := newKey()
	if err != nil {
		return err
	}
	anonymous := s.dial(t.CASHA256, nil, agentHeaders())
	req := api.JoinRequest{Token: t.Token, CSR: csr}
	body, err := json.Marshal(req)
	if err != nil {
		return err
	}
	resp, err := sendRaw(ctx, anonymous, http.MethodPost, api.Join.Path, string(body),
		api.HeaderProtocol, futureProtocol)
	if err != nil {
		return err
	}
	if err := expectCode("a join with protocol "+futureProtocol, resp.apiError(), api.UpgradeRequired); err != nil {
		return err
	}
	var problem struct {
		*api.VersionMismatch
	}
	err = json.Unmarshal(resp.body, &problem)
	if err != nil || problem.VersionMismatch == nil || problem.SupportedMin > 1 || problem.SupportedMax < 1 ||
		problem.Upgrade != "control-plane" || problem.Reason == "" {
		return expected("error, supported_min, supported_max and upgrade: control-plane in a 426", string(resp.body))
	}
	if _, err := client.Call(ctx, anonymous, api.Join, req); err != nil {
		return expected("the token to remain usable after the 426", summarize(err))
	}
	return nil
}

func (s *serverFixture) checkAnyProtocolEndpoints(ctx context.Context, n *node) error {
	_, csr, err := newKey()
	if err != nil {
		return err
	}
	header := n.Header.Clone()
	header.Set(api.HeaderProtocol, "0")
	old := s.dial(n.pin, &n.certificate, header)
	if _, err := client.Call(ctx, old, api.GetTrust, api.TrustRequest{}); err != nil {
		return expected("the trust endpoint to accept protocol 0", summarize(err))
	}
	if _, err := client.Call(ctx, old, api.Renew, api.RenewRequest{CSR: csr}); err != nil {
		return expected("the renew endpoint to accept protocol 0", summarize(err))
	}
	return nil
}
