package state

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api/seal"
)

// Identity is one version of the node's credentials. The key and certificate
// are stored in one file so that they are replaced atomically.
type Identity struct {
	NodeID              string          `json:"node_id"`
	Name                string          `json:"name"`
	Server              string          `json:"server"`                 // https://host:port
	Key                 string          `json:"key"`                    // PEM, PKCS #8, Ed25519
	PreviousKey         string          `json:"previous_key,omitempty"` // decrypts data from before the last renewal
	Certificate         string          `json:"certificate"`
	CAs                 []string        `json:"cas"` // newest first
	SigningCertificates []string        `json:"signing_certificates"`
	TrustGeneration     int64           `json:"trust_generation"`
	Tier                *int            `json:"tier,omitempty"`
	Network             NetworkSettings `json:"network,omitzero"`

	ApprovalCode seal.ApprovalCode `json:"approval_code,omitempty"` // empty once the node is approved

	leaf  *x509.Certificate
	pair  tls.Certificate
	trust seal.TrustStore
}

// NetworkSettings describes how to reach the server. The settings used to join
// are saved because a service does not inherit the environment of the shell
// that ran the join.
type NetworkSettings struct {
	Proxy           string `json:"proxy,omitempty"`        // URL, including any credentials
	ProxySource     string `json:"proxy_source,omitempty"` // flag or variable that set Proxy
	NoProxy         string `json:"no_proxy,omitempty"`
	CredentialsFile string `json:"credentials_file,omitempty"`
	ProxyCA         string `json:"proxy_ca,omitempty"`  // path, or "system"
	Transport       string `json:"transport,omitempty"` // forces how the agent is notified of new work
}

// Validate parses the identity and verifies that its key, certificate and CAs
// match. It must be called before using an identity that was decoded or built.
func (id *Identity) Validate() (err error) {
	if id.NodeID == "" || id.Server == "" || len(id.CAs) == 0 {
		return errors.New("node ID, server or CA is missing")
	}
	if id.pair, err = tls.X509KeyPair([]byte(id.Certificate), []byte(id.Key)); err != nil {
		return fmt.Errorf("key and certificate: %w", err)
	}
	if id.leaf, err = seal.ParseCertificate(id.Certificate); err != nil {
		return fmt.Errorf("certificate: %w", err)
	}
	if id.leaf.Subject.CommonName != id.NodeID {
		return fmt.Errorf("certificate was issued to %s, not %s", id.leaf.Subject.CommonName, id.NodeID)
	}
	trusted, err := id.TrustStore()
	if err != nil {
		return err
	}
	isIssuer := func(ca *x509.Certificate) bool { return id.leaf.CheckSignatureFrom(ca) == nil }
	if !slices.ContainsFunc(trusted.CAs, isIssuer) {
		return errors.New("certificate was not issued by a trusted CA")
	}
	id.trust = trusted
	return nil
}

// WithCertificate returns a copy of id with a new key and PEM certificate. It
// fails unless a trusted CA issued the certificate for that key and this node.
func (id *Identity) WithCertificate(key Key, certificate string) (*Identity, error) {
	next := *id
	next.Key, next.PreviousKey, next.Certificate = key.PEM, id.Key, certificate
	if err := next.Validate(); err != nil {
		return nil, fmt.Errorf("invalid certificate: %w", err)
	}
	return &next, nil
}

// TLS returns the client certificate and its key.
func (id *Identity) TLS() tls.Certificate { return id.pair }

// SigningKeys returns the keys that verify the server's signatures.
func (id *Identity) SigningKeys() seal.Keys { return id.trust.Keys }

// Pins returns the fingerprints of the trusted CAs, newest first.
func (id *Identity) Pins() []seal.Pin { return id.trust.Pins() }

// Open decrypts data encrypted to the node's current or previous key, since data
// may arrive after a renewal. It returns [api.Invalid] if neither key works.
func (id *Identity) Open(info seal.Info, sealed []byte) ([]byte, error) {
	plaintext, err := decryptWithKey(id.Key, info, sealed)
	if err != nil && id.PreviousKey != "" {
		plaintext, err = decryptWithKey(id.PreviousKey, info, sealed)
	}
	return plaintext, err
}

func decryptWithKey(key string, info seal.Info, sealed []byte) ([]byte, error) {
	private, err := parseKey(key)
	if err != nil {
		return nil, err
	}
	return seal.Open(seal.SealingKey(private), info, sealed)
}

// ValidUntil returns the certificate's expiry time.
func (id *Identity) ValidUntil() time.Time { return id.leaf.NotAfter }

// RenewAt returns when to renew the certificate: after 45% to 55% of its
// lifetime, so that nodes that joined together do not renew together. The
// result is fixed for a given certificate. backdate is the time between
// NotBefore and the actual time of issue.
func (id *Identity) RenewAt(backdate time.Duration) time.Time {
	issued := id.leaf.NotBefore.Add(backdate)
	lifetime := id.leaf.NotAfter.Sub(issued)
	hash := sha256.Sum256(id.leaf.Raw)
	offset := float64(hash[0])/255*0.1 - 0.05
	return issued.Add(time.Duration((0.5 + offset) * float64(lifetime)))
}

// Key is a locally generated identity key.
type Key struct {
	PEM     string            `json:"key"`
	Code    seal.ApprovalCode `json:"approval_code,omitempty"` // set only for join keys
	private ed25519.PrivateKey
}

// NewKey generates an Ed25519 key.
func NewKey() (Key, error) {
	_, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return Key{}, fmt.Errorf("generate key: %w", err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return Key{}, fmt.Errorf("encode key: %w", err)
	}
	return Key{PEM: string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})), private: private}, nil
}

// ParseKey parses a key in the format of [Key.PEM]. The result has no approval code.
func ParseKey(text string) (Key, error) {
	private, err := parseKey(text)
	return Key{PEM: text, private: private}, err
}

// CSR returns a PEM certificate signing request that contains only the public
// key.
func (k Key) CSR() (string, error) {
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, k.private)
	if err != nil {
		return "", fmt.Errorf("create certificate request: %w", err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der})), nil
}

// ApprovalHash returns the hash of the approval code, bound to the key. It is
// sent to the server in place of the code.
func (k Key) ApprovalHash() []byte { return k.Code.Hash(k.private.Public().(ed25519.PublicKey)) }

// EncryptionKey returns the encoded public key used to encrypt data to the node.
func (k Key) EncryptionKey() []byte { return seal.SealingKey(k.private).PublicKey().Bytes() }

func (k *Key) parse() (err error) {
	if k.private, err = parseKey(k.PEM); err != nil {
		return err
	}
	_, err = seal.ParseApprovalCode(string(k.Code))
	return err
}

func parseKey(text string) (ed25519.PrivateKey, error) {
	block, _ := pem.Decode([]byte(text))
	if block == nil {
		return nil, errors.New("the key is not PEM")
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("parse key: %w", err)
	}
	private, ok := parsed.(ed25519.PrivateKey)
	if !ok {
		return nil, errors.New("the key is not Ed25519")
	}
	return private, nil
}

// pendingJoin stores the key of a join in progress, so that the server
// recognizes a retry after a lost response or a crash.
type pendingJoin struct {
	Key
	TokenSHA256 string `json:"token_sha256"`
}

// JoinKey returns the key to use for joining with token. It reuses the key of
// an earlier attempt with the same token, or generates and saves a new one.
func (d *Dir) JoinKey(token string) (Key, error) {
	sum := sha256.Sum256([]byte(token))
	hash := hex.EncodeToString(sum[:])
	var j pendingJoin
	err := d.load(pendingJoinFile, &j)
	switch {
	case err == nil && j.TokenSHA256 == hash && j.parse() == nil:
		return j.Key, nil
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		// No join has completed with this key, so it is safe to replace.
		d.log.Warn("cannot read the pending join; starting over", "err", err)
		if err := d.quarantine(pendingJoinFile, err); err != nil {
			return Key{}, err
		}
	}
	key, err := NewKey()
	if err != nil {
		return Key{}, err
	}
	key.Code = seal.NewApprovalCode()
	return key, d.write(pendingJoinFile, pendingJoin{key, hash})
}

// CompleteJoin saves the node's first identity and removes the pending join and
// any revocation marker.
func (d *Dir) CompleteJoin(id *Identity) error {
	if err := id.Validate(); err != nil {
		return fmt.Errorf("invalid identity: %w", err)
	}
	if err := d.SaveIdentity(id); err != nil {
		return err
	}
	// Order matters: the join must remain retryable while the revocation marker
	// exists.
	for _, name := range []string{revokedFile, pendingJoinFile} {
		if err := os.Remove(d.Path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("clear %s: %w", name, err)
		}
	}
	return nil
}
