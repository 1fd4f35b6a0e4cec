package secret_test

import (
	"encoding/json"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
)

func setSecret(t *testing.T, f *servertest.Fleet, req api.SetSecretRequest) api.SetSecretResponse {
	t.Helper()
	res, err := f.Secrets.Set(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	return res
}

// fetchSecrets fetches, verifies and decrypts a node's secrets as the agent would.
func fetchSecrets(t *testing.T, a *servertest.Agent, after int64) (sets map[string]api.SecretSet, cursor, seq int64) {
	t.Helper()
	e, err := a.Secrets.Fetch(a.Context(t.Context()), api.DocumentRequest{After: after})
	if err != nil {
		t.Fatal(err)
	}
	var d api.SecretsDocument
	a.OpenEnvelope(t, seal.TagSecrets, e, &d)
	sets = map[string]api.SecretSet{}
	for _, item := range decryptSecrets(t, a, seal.DocumentInfo(seal.TagSecrets, a.ID, e.Seq), d.Sealed).Sets {
		sets[item.Name] = item
	}
	return sets, d.Cursor, e.Seq
}

func decryptSecrets(t *testing.T, a *servertest.Agent, info seal.Info, sealed []byte) (all api.SecretSets) {
	t.Helper()
	data, err := seal.Open(seal.SealingKey(a.Key), info, sealed)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(data, &all); err != nil {
		t.Fatal(err)
	}
	return all
}

// secretsCursor returns the secrets cursor from a heartbeat response.
func secretsCursor(t *testing.T, a *servertest.Agent) int64 {
	t.Helper()
	return *a.Heartbeat(t, api.HeartbeatRequest{}).Cursors.Secrets
}

// renewCertificate renews the agent's certificate and returns a copy that uses the new
// key.
func renewCertificate(t *testing.T, a *servertest.Agent) *servertest.Agent {
	t.Helper()
	next := *a
	next.Key = servertest.Key(t)
	_, err := a.Enroll.Renew(a.Context(t.Context()), api.RenewRequest{
		CSR: servertest.CSR(t, next.Key), EncryptionKey: seal.SealingKey(next.Key).PublicKey().Bytes(),
	})
	if err != nil {
		t.Fatal(err)
	}
	return &next
}
