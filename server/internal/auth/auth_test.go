package auth_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

func nodeCertificate(t *testing.T, a *pki.Authority, node string) *x509.Certificate {
	t.Helper()
	_, c, err := a.NodeCertificate(node, servertest.CSR(t, servertest.Key(t)), a.Pin())
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestIdentify(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	other := servertest.New(t, servertest.SQLite(t))
	issued := f.Clock.Now()
	node := nodeCertificate(t, f.Authority, "node_1")
	foreign := nodeCertificate(t, other.Authority, "node_1")
	server, err := f.Authority.ServerCertificate()
	if err != nil {
		t.Fatal(err)
	}
	signer, err := seal.ParseCertificate(f.Authority.TrustDocument("").SigningCertificates[0])
	if err != nil {
		t.Fatal(err)
	}
	forged := *node
	forged.Raw = nil
	forged.Signature = append([]byte{1}, node.Signature[1:]...)
	expiresAt := issued.Add(api.CertificateTTL)
	for _, c := range []struct {
		name  string
		chain []*x509.Certificate
		at    time.Time
		grace time.Duration
		want  api.Code
	}{
		{"no certificate", nil, issued, 0, api.CertificateMissing},
		{"node certificate", []*x509.Certificate{node}, issued, 0, ""},
		{"node certificate followed by its CA", []*x509.Certificate{node, f.Authority.CAs()[0]}, issued, 0, ""},
		{"other fleet", []*x509.Certificate{foreign}, issued, 0, api.CertificateInvalid},
		{
			"other fleet, followed by its CA",
			[]*x509.Certificate{foreign, other.Authority.CAs()[0]},
			issued, 0, api.CertificateInvalid,
		},
		{
			"other fleet, followed by a valid certificate",
			[]*x509.Certificate{foreign, node},
			issued, 0, api.CertificateInvalid,
		},
		{"server certificate", []*x509.Certificate{server.Leaf}, issued, 0, api.CertificateInvalid},
		{"signing certificate", []*x509.Certificate{signer}, issued, 0, api.CertificateInvalid},
		{"forged", []*x509.Certificate{&forged}, issued, 0, api.CertificateInvalid},
		{"at NotBefore", []*x509.Certificate{node}, issued.Add(-api.CertificateBackdate), 0, ""},
		{
			"not yet valid",
			[]*x509.Certificate{node},
			issued.Add(-api.CertificateBackdate - time.Second), 0, api.ClockSkew,
		},
		{"just before expiry", []*x509.Certificate{node}, expiresAt.Add(-time.Second), 0, ""},
		{"at expiry", []*x509.Certificate{node}, expiresAt, 0, api.CertificateExpired},
		{"at expiry, with grace", []*x509.Certificate{node}, expiresAt, api.RenewGrace, ""},
		{
			"just before the grace period ends",
			[]*x509.Certificate{node},
			expiresAt.Add(api.RenewGrace - time.Second), api.RenewGrace, "",
		},
		{
			"after the grace period",
			[]*x509.Certificate{node},
			expiresAt.Add(api.RenewGrace), api.RenewGrace, api.CertificateExpired,
		},
		{
			"other fleet, expired",
			[]*x509.Certificate{foreign},
			expiresAt.Add(time.Hour), api.RenewGrace, api.CertificateInvalid,
		},
		{"not yet valid, with grace", []*x509.Certificate{node}, issued.Add(-time.Hour), api.RenewGrace, ""},
	} {
		v := auth.NewVerifier(f.Authority, func() time.Time { return c.at })
		got, err := v.Identify(t.Context(), &tls.ConnectionState{PeerCertificates: c.chain}, c.grace)
		if c.want != "" {
			if !errors.Is(err, c.want) || got != (auth.Caller{}) {
				t.Errorf("%s: Identify() = %+v, %v; want %s", c.name, got, err, c.want)
			}
			continue
		}
		if err != nil || got.Node != "node_1" || !got.ExpiresAt.Equal(expiresAt) {
			t.Errorf("%s: Identify() = %+v, %v; want node_1", c.name, got, err)
		}
	}
	if _, err := (&auth.Verifier{}).Identify(t.Context(), nil, 0); !errors.Is(err, api.CertificateMissing) {
		t.Errorf("Identify() without TLS = %v, want CertificateMissing", err)
	}
}

// A cached verification applies only to the same certificate and the same CAs.
func TestCertificateCache(t *testing.T) {
	f, other := servertest.New(t, servertest.SQLite(t)), servertest.New(t, servertest.SQLite(t))
	node, foreign := nodeCertificate(t, f.Authority, "node_1"), nodeCertificate(t, other.Authority, "node_1")
	cas := &struct{ auth.CASource }{f.Authority}
	v := auth.NewVerifier(cas, f.Clock.Now)
	ctx := auth.WithCertificateCache(t.Context())
	expect := func(name string, c *x509.Certificate, want error) {
		t.Helper()
		got, err := v.Identify(ctx, &tls.ConnectionState{PeerCertificates: []*x509.Certificate{c}}, 0)
		if !errors.Is(err, want) || (got.Node == "node_1") != (want == nil) {
			t.Errorf("%s: Identify() = %+v, %v; want error %v", name, got, err, want)
		}
	}
	expect("first request", node, nil)
	expect("cached", node, nil)
	expect("another certificate", foreign, api.CertificateInvalid)
	cas.CASource = other.Authority
	expect("other CAs", node, api.CertificateInvalid)
	cas.CASource = f.Authority
	expect("original CAs", node, nil)
	f.Clock.Advance(api.CertificateTTL)
	expect("expired", node, api.CertificateExpired)
}

// Once a certificate is too old to renew, the error advises rejoining instead.
func TestExpiredCertificateErrorGivesRemedy(t *testing.T) {
	f := servertest.New(t, servertest.SQLite(t))
	node := nodeCertificate(t, f.Authority, "node_1")
	f.Clock.Advance(api.CertificateTTL + api.RenewGrace)
	v := auth.NewVerifier(f.Authority, f.Clock.Now)
	for grace, want := range map[time.Duration]string{0: "renew it", api.RenewGrace: "join again"} {
		_, err := v.Identify(t.Context(), &tls.ConnectionState{PeerCertificates: []*x509.Certificate{node}}, grace)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("grace %v: Identify() = %v, want an error containing %q", grace, err, want)
		}
	}
}

func TestCallerContext(t *testing.T) {
	if got := auth.CallerFrom(t.Context()); got != (auth.Caller{}) {
		t.Errorf("CallerFrom(empty context) = %+v, want the zero Caller", got)
	}
	c := auth.Caller{Node: "node_1", Protocol: 1}
	if got := auth.CallerFrom(auth.WithCaller(t.Context(), c)); got != c {
		t.Errorf("CallerFrom() = %+v, want %+v", got, c)
	}
}

func TestAuthenticate(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		o := auth.NewOperators(f.Store)
		token, err := o.CreateFirstToken(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		second, err := o.CreateAdminToken(t.Context())
		if err != nil || second == token || !strings.HasPrefix(token, auth.OperatorPrefix) {
			t.Fatalf("CreateAdminToken() = %q and %q, %v; want two distinct operator tokens", token, second, err)
		}
		if again, err := o.CreateFirstToken(t.Context()); again != "" || err != nil {
			t.Errorf("second CreateFirstToken() = %q, %v; want no token", again, err)
		}
		f.Exec(t, `DELETE FROM operator_tokens WHERE hash = $1`, auth.TokenHash(second))
		join := f.Token(t, api.CreateJoinTokenRequest{}).Token
		for header, want := range map[string]api.Code{
			"":                            api.OperatorTokenMissing,
			"Bearer":                      api.OperatorTokenMissing,
			"Bearer ":                     api.OperatorTokenInvalid,
			token:                         api.OperatorTokenMissing,
			"Basic " + token:              api.OperatorTokenMissing,
			"Bearer" + token:              api.OperatorTokenMissing,
			"Token Bearer " + token:       api.OperatorTokenMissing,
			"Bearer " + token:             "",
			"bearer " + token:             "",
			"Bearer   " + token + " ":     "",
			"Bearer " + token[:20]:        api.OperatorTokenInvalid,
			"Bearer " + token + "x":       api.OperatorTokenInvalid,
			"Bearer " + token + " x":      api.OperatorTokenInvalid,
			"Bearer a " + token:           api.OperatorTokenInvalid,
			"Bearer " + second:            api.OperatorTokenInvalid, // deleted above
			"Bearer " + join:              api.OperatorTokenInvalid,
			"Bearer bkn_op_' OR '1' = '1": api.OperatorTokenInvalid,
			"Bearer \xff\xfe":             api.OperatorTokenInvalid,
		} {
			operator, err := o.Authenticate(&http.Request{Header: http.Header{"Authorization": {header}}})
			if want == "" {
				if err != nil || !strings.HasPrefix(operator.ID, "opt_") || operator.Scope != api.ScopeAdmin {
					t.Errorf("Authenticate(%q) = %+v, %v; want an admin", header, operator, err)
				}
				continue
			}
			if !errors.Is(err, want) || !reflect.DeepEqual(operator, auth.Operator{}) {
				t.Errorf("Authenticate(%q) = %+v, %v; want %s", header, operator, err, want)
			}
			if err != nil && (strings.Contains(err.Error(), token[7:20]) || strings.Contains(err.Error(), second[7:20])) {
				t.Errorf("Authenticate(%q) leaks the token in its error: %v", header, err)
			}
		}
		if n := f.Count(t, `FROM operator_tokens WHERE hash = $1 OR hash LIKE 'bkn%'`, token); n != 0 {
			t.Error("a token is stored in plaintext")
		}
	})
}

func TestNewTokenIsUnique(t *testing.T) {
	seen := map[string]bool{}
	for range 100 {
		token, hash := auth.NewToken(auth.JoinPrefix)
		if seen[token] || len(token) < len(auth.JoinPrefix)+52 ||
			hash != auth.TokenHash(token) || strings.Contains(hash, token) {
			t.Fatalf("NewToken() = %q, %q; want a unique, full-length token and its hash", token, hash)
		}
		seen[token] = true
	}
}

func TestStorageErrorIsNotInvalidToken(t *testing.T) {
	st, err := store.Open(t.Context(), servertest.SQLite(t), time.Now)
	if err != nil {
		t.Fatal(err)
	}
	st.Close()
	_, err = auth.NewOperators(st).Authenticate(&http.Request{Header: http.Header{"Authorization": {"Bearer bkn_op_x"}}})
	if err == nil || errors.Is(err, api.OperatorTokenInvalid) {
		t.Errorf("Authenticate() on a closed store = %v, want a storage error", err)
	}
}
