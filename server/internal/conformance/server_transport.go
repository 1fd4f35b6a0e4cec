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

// beatBody is the shortest heartbeat.
const beatBody = `{"cpu_cores": 1, "mem_bytes": 1073741824, "disk_bytes": 1073741824}`

func (s *site) speaksTLS13(ctx context.Context) error {
	u, err := url.Parse(s.URL)
	if err != nil {
		return err
	}
	address := net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443"))
	shake := func(newest uint16) error {
		d := tls.Dialer{Config: &tls.Config{MaxVersion: newest, InsecureSkipVerify: true}}
		conn, err := d.DialContext(ctx, "tcp", address)
		if err == nil {
			err = conn.Close()
		}
		return err
	}
	if err := shake(tls.VersionTLS13); err != nil {
		return expected("a handshake with TLS 1.3", err)
	}
	if shake(tls.VersionTLS12) == nil {
		return expected("TLS 1.2 to be refused", "a connection")
	}
	return nil
}

func (s *site) provesItself(ctx context.Context) error {
	t, err := s.token(ctx, api.CreateJoinTokenRequest{})
	if err != nil {
		return err
	}
	if _, err := client.Call(ctx, s.dial(t.CASHA256, nil, described()), api.GetTrust, api.TrustRequest{}); err != nil {
		return expected("a connection under the pin that comes with a token", err)
	}
	return nil
}

func (s *site) judgesCertificates(ctx context.Context, n *node) error {
	key, _, err := newKey()
	if err != nil {
		return err
	}
	now := time.Now()
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: now.Add(-time.Hour), NotAfter: now.Add(time.Hour), ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	template.Subject.CommonName = n.id
	der, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
	if err != nil {
		return err
	}
	for _, c := range []struct {
		what  string
		shown *tls.Certificate
		code  api.Code
	}{
		{"a heartbeat without a certificate", nil, api.CertificateMissing},
		{"a heartbeat with a certificate that names the node and is self-signed", &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, api.CertificateInvalid},
	} {
		_, err := client.Call(ctx, s.dial(n.pin, c.shown, described()), api.Heartbeat, capacity)
		if err := refused(c.what, err, c.code); err != nil {
			return err
		}
	}
	return nil
}

func (s *site) knowsItsPaths(ctx context.Context, n *node) error {
	for _, c := range []struct {
		method, path string
		code         api.Code
	}{
		{http.MethodGet, "/agent/v1/nowhere", api.NotFound},
		{http.MethodDelete, api.Heartbeat.Path, api.MethodNotAllowed},
	} {
		a, err := ask(ctx, n.Client, c.method, c.path, "")
		if err != nil {
			return err
		}
		if err := refused(c.method+" "+c.path, a.verdict(), c.code); err != nil {
			return err
		}
	}
	return nil
}

func (s *site) framesAnswers(ctx context.Context, n *node) error {
	polled, err := client.Call(ctx, n.Client, api.GetCursors, api.CursorsRequest{})
	if err != nil {
		return err
	}
	ids := map[string]bool{}
	for _, path := range []string{api.GetTrust.Path, api.GetCursors.Path, "/agent/v1/nowhere"} { // a 200, a 304 and a 404
		a, err := ask(ctx, n.Client, http.MethodGet, path, "", "If-None-Match", polled.ETag())
		if err != nil {
			return err
		}
		for _, name := range []string{api.HeaderProtocolMin, api.HeaderProtocolMax, api.HeaderRequestID, "Date", "Vary"} {
			if a.Header.Get(name) == "" {
				return expected(fmt.Sprintf("%s with a %d", name, a.StatusCode), "none")
			}
		}
		if cache := a.Header.Get("Cache-Control"); !strings.Contains(cache, "no-store") || !strings.Contains(cache, "no-transform") {
			return expected(fmt.Sprintf("Cache-Control: no-store, no-transform with a %d", a.StatusCode), fmt.Sprintf("%q", cache))
		}
		if id := a.Header.Get(api.HeaderRequestID); ids[id] {
			return expected("another "+api.HeaderRequestID+" for each request", id+" twice")
		}
		ids[a.Header.Get(api.HeaderRequestID)] = true
	}
	return nil
}

func (s *site) readsBodies(ctx context.Context, n *node) error {
	a, err := ask(ctx, n.Client, http.MethodPost, api.Heartbeat.Path, `{"tomorrow": {"a": 1}, `+beatBody[1:])
	if err != nil {
		return err
	}
	if a.verdict() != nil {
		return expected("a heartbeat with an unknown member to be taken", told(a.verdict()))
	}
	for what, body := range map[string]string{"two JSON values in a body": beatBody + beatBody, "half a body": beatBody[:20]} {
		if a, err = ask(ctx, n.Client, http.MethodPost, api.Heartbeat.Path, body); err != nil {
			return err
		}
		if err := refused(what, a.verdict(), api.Invalid); err != nil {
			return err
		}
	}
	return nil
}

func (s *site) readsEncodings(ctx context.Context, n *node) error {
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	if _, err := z.Write([]byte(beatBody)); err != nil {
		return err
	}
	if err := z.Close(); err != nil {
		return err
	}
	a, err := ask(ctx, n.Client, http.MethodPost, api.Heartbeat.Path, packed.String(), "Content-Encoding", "gzip")
	if err != nil {
		return err
	}
	if a.verdict() != nil {
		return expected("a heartbeat that is packed with gzip to be taken", told(a.verdict()))
	}
	if a, err = ask(ctx, n.Client, http.MethodPost, api.Heartbeat.Path, beatBody, "Content-Encoding", "br"); err != nil {
		return err
	}
	if err := refused("a body with Content-Encoding: br", a.verdict(), api.EncodingUnsupported); err != nil {
		return err
	}
	large := beatBody + strings.Repeat(" ", api.MaxBody)
	if a, err = ask(ctx, n.Client, http.MethodPost, api.Heartbeat.Path, large); err != nil {
		return err
	}
	return refused("a body of more than 1 MiB", a.verdict(), api.TooLarge)
}

func (s *site) explainsRefusals(ctx context.Context, n *node) error {
	anybody := s.dial(n.pin, nil, described())
	a, err := ask(ctx, anybody, http.MethodGet, api.FetchCommands.Path, "")
	if err != nil {
		return err
	}
	if a.Header.Get("WWW-Authenticate") == "" {
		return expected("WWW-Authenticate with a 401", "none")
	}
	var said map[string]any
	if kind := a.Header.Get("Content-Type"); kind != "application/problem+json" || json.Unmarshal(a.body, &said) != nil {
		return expected("application/problem+json", fmt.Sprintf("%s: %s", kind, api.Truncate(string(a.body), 200)))
	}
	want := map[string]any{
		"code": "certificate_missing", "status": 401.0, "action": "retry_slowly", "type": "/problems/certificate_missing", "title": "Unauthorized",
		"instance": "urn:uuid:" + a.Header.Get(api.HeaderRequestID),
	}
	for member, value := range want {
		if said[member] != value {
			return expected(fmt.Sprintf("%s: %v in a problem", member, value), said[member])
		}
	}
	if detail, _ := said["detail"].(string); detail == "" {
		return expected("a detail in a problem", "none")
	}
	return nil
}

// tomorrow is a protocol that nobody speaks yet.
const tomorrow = "999"

func (s *site) refusesProtocols(ctx context.Context) error {
	t, err := s.token(ctx, api.CreateJoinTokenRequest{AutoApprove: true})
	if err != nil {
		return err
	}
	_, csr, err := newKey()
	if err != nil {
		return err
	}
	way, req := s.dial(t.CASHA256, nil, described()), api.JoinRequest{Token: t.Token, CSR: csr}
	body, err := json.Marshal(req)
	if err != nil {
		return err
	}
	a, err := ask(ctx, way, http.MethodPost, api.Join.Path, string(body), api.HeaderProtocol, tomorrow)
	if err != nil {
		return err
	}
	if err := refused("a join in protocol "+tomorrow, a.verdict(), api.UpgradeRequired); err != nil {
		return err
	}
	var said struct {
		*api.VersionMismatch
	}
	if err := json.Unmarshal(a.body, &said); err != nil || said.VersionMismatch == nil || said.SupportedMin > 1 || said.SupportedMax < 1 || said.Upgrade != "control-plane" || said.Reason == "" {
		return expected("error, supported_min, supported_max and upgrade: control-plane in a 426", string(a.body))
	}
	if _, err := client.Call(ctx, way, api.Join, req); err != nil {
		return expected("the token to be as good as before the 426", told(err))
	}
	return nil
}

func (s *site) answersOldAgents(ctx context.Context, n *node) error {
	_, csr, err := newKey()
	if err != nil {
		return err
	}
	header := n.Header.Clone()
	header.Set(api.HeaderProtocol, "0")
	old := s.dial(n.pin, &n.certificate, header)
	if _, err := client.Call(ctx, old, api.GetTrust, api.TrustRequest{}); err != nil {
		return expected("trust to answer protocol 0", told(err))
	}
	if _, err := client.Call(ctx, old, api.Renew, api.RenewRequest{CSR: csr}); err != nil {
		return expected("renew to answer protocol 0", told(err))
	}
	return nil
}
