package seal_test

import (
	"bytes"
	"crypto/ecdh"
	"errors"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
)

func sealingKey(t *testing.T) *ecdh.PrivateKey {
	t.Helper()
	key, err := ecdh.X25519().GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// Open succeeds only with the right key, the same info and unmodified
// ciphertext.
func TestSeal(t *testing.T) {
	key, other := sealingKey(t), sealingKey(t)
	info := seal.CommandInfo("node_1", "cmd_1")
	secret := []byte("a password")
	sealed, err := seal.Seal(key.PublicKey(), info, secret)
	if err != nil || len(sealed) != len(secret)+48 || bytes.Contains(sealed, secret) {
		t.Fatalf("Seal() = %x, %v; want ciphertext with 48 bytes of overhead", sealed, err)
	}
	if second, err := seal.Seal(key.PublicKey(), info, secret); err != nil || bytes.Equal(second, sealed) {
		t.Errorf("second Seal() did not produce a different ciphertext (error: %v)", err)
	}
	for name, c := range map[string]struct {
		key    *ecdh.PrivateKey
		info   seal.Info
		sealed []byte
		valid  bool
	}{
		"unmodified":      {key, info, sealed, true},
		"another key":     {other, info, sealed, false},
		"another command": {key, seal.CommandInfo("node_1", "cmd_2"), sealed, false},
		"another node":    {key, seal.CommandInfo("node_", "1cmd_1"), sealed, false},
		"document info":   {key, seal.DocumentInfo(seal.TagCommand, "node_1", 1), sealed, false},
		"join info":       {key, seal.JoinInfo("cmd_1"), sealed, false},
		"truncated tag":   {key, info, sealed[:len(sealed)-1], false},
		"truncated key":   {key, info, sealed[:31], false},
		"empty":           {key, info, nil, false},
		"flipped bit":     {key, info, append(bytes.Clone(sealed[:len(sealed)-1]), sealed[len(sealed)-1]^1), false},
	} {
		got, err := seal.Open(c.key, c.info, c.sealed)
		if c.valid != (err == nil) || c.valid != bytes.Equal(got, secret) || !c.valid && !errors.Is(err, api.Invalid) {
			t.Errorf("%s: Open() = %q, %v; want success = %v", name, got, err, c.valid)
		}
	}
}

func TestParseRecipient(t *testing.T) {
	key := sealingKey(t).PublicKey()
	if got, err := seal.ParseRecipient(key.Bytes()); err != nil || !got.Equal(key) {
		t.Errorf("ParseRecipient() = %v, %v; want the original key", got, err)
	}
	for name, raw := range map[string][]byte{
		"none": nil, "short": key.Bytes()[1:], "long": append(key.Bytes(), 0),
		"low-order point 0": make([]byte, 32), "low-order point 1": append([]byte{1}, make([]byte, 31)...),
	} {
		if got, err := seal.ParseRecipient(raw); !errors.Is(err, api.Invalid) || got != nil {
			t.Errorf("%s: ParseRecipient() = %v, %v; want nil and Invalid", name, got, err)
		}
	}
}
