package git

import (
	"context"
	"crypto/ed25519"
	"database/sql"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// keyPair returns the SSH private key to store for the repository URL l, in PEM
// format, and its public key. If no key is supplied, it reuses the stored key, which
// the git host may already accept, or generates a key if none is stored.
func (s *Service) keyPair(tx *store.Tx, l location, supplied string) (private, public string, err error) {
	key := []byte(supplied)
	if supplied == "" {
		if key, err = s.storedOrNewKey(tx, l); err != nil {
			return "", "", err
		}
	}
	signer, err := ssh.ParsePrivateKey(key)
	if errors.As(err, new(*ssh.PassphraseMissingError)) {
		return "", "", api.Errorf(api.Invalid,
			"ssh_key: the key has a passphrase; remove it with `ssh-keygen -p`, or let the server generate a key")
	}
	if err != nil {
		return "", "", api.Errorf(api.Invalid, "ssh_key: must be a private key in PEM format, not the .pub file")
	}
	return string(key), strings.TrimSpace(string(ssh.MarshalAuthorizedKey(signer.PublicKey()))), nil
}

func (s *Service) storedOrNewKey(tx *store.Tx, l location) ([]byte, error) {
	var exists bool
	err := tx.QueryRow(`SELECT EXISTS (SELECT 1 FROM git_credentials WHERE url = $1)`, l.key()).Scan(&exists)
	if err != nil {
		return nil, fmt.Errorf("find git credential: %w", err)
	}
	if exists {
		return s.vault.Get(tx, secretID(l.key()))
	}
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, fmt.Errorf("generate SSH key: %w", err)
	}
	block, err := ssh.MarshalPrivateKey(key, "beckon")
	if err != nil {
		return nil, fmt.Errorf("encode SSH key: %w", err)
	}
	return pem.EncodeToMemory(block), nil
}

// trustedHostKeys returns the host keys to store with the credential for l, in
// authorized_keys format. They come from knownHosts or, if that is empty, from the
// existing credential. Only a new credential trusts the keys that the host presents.
func (s *Service) trustedHostKeys(ctx context.Context, l location, knownHosts string) (string, error) {
	if knownHosts != "" {
		keys, err := lookUpHostKeys(l, knownHosts)
		return formatKeys(keys), err
	}
	var stored string
	err := s.store.View(ctx, func(tx *store.Tx) error {
		return tx.QueryRow(`SELECT host_keys FROM git_credentials WHERE url = $1`, l.key()).Scan(&stored)
	})
	if err == nil {
		return stored, nil
	}
	if !errors.Is(err, sql.ErrNoRows) {
		return "", fmt.Errorf("find git credential: %w", err)
	}
	keys, err := scanHostKeys(ctx, l)
	if err != nil {
		return "", api.Errorf(api.Invalid,
			"cannot read the SSH host keys of %s: %s", l.authority(), describeFailure(err, l))
	}
	return formatKeys(keys), nil
}

// formatKeys returns keys in authorized_keys format.
func formatKeys(keys []ssh.PublicKey) string {
	var text strings.Builder
	for _, key := range keys {
		text.Write(ssh.MarshalAuthorizedKey(key))
	}
	return text.String()
}

// lookUpHostKeys returns the keys listed for l's host in knownHosts, which is the
// content of a known_hosts file.
func lookUpHostKeys(l location, knownHosts string) (keys []ssh.PublicKey, err error) {
	file, err := os.CreateTemp("", "beckon-known-hosts-") // the library reads only files
	if err != nil {
		return nil, fmt.Errorf("create temporary file: %w", err)
	}
	defer os.Remove(file.Name())
	_, err = file.WriteString(knownHosts)
	if err = errors.Join(err, file.Close()); err != nil {
		return nil, fmt.Errorf("write temporary file: %w", err)
	}
	check, err := knownhosts.New(file.Name())
	if err != nil {
		return nil, api.Errorf(api.Invalid, "known_hosts: must be in the format that ssh-keyscan prints")
	}
	// The library has no lookup function, but its error for a wrong key lists the
	// expected keys.
	placeholder, err := ssh.NewPublicKey(make(ed25519.PublicKey, ed25519.PublicKeySize))
	if err != nil {
		return nil, err
	}
	address := &net.TCPAddr{}
	if mismatch, ok := errors.AsType[*knownhosts.KeyError](check(l.address(), address, placeholder)); ok {
		for _, known := range mismatch.Want {
			if check(l.address(), address, known.Key) == nil { // not revoked
				keys = append(keys, known.Key)
			}
		}
	}
	if len(keys) == 0 {
		return nil, api.Errorf(api.Invalid, "known_hosts: has no key for %s; get it with `ssh-keyscan -p %d %s`",
			knownhosts.Normalize(l.address()), l.port, l.host)
	}
	return keys, nil
}
