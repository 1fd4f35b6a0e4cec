package revision

import (
	"encoding/json"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Recovery is the copy of a revision that nodes hold for the server. It lets a
// server that was restored from an older backup adopt a running app without
// trusting the node.
type Recovery struct {
	Revision  Revision          `json:"revision"`
	Spec      api.AppSpec       `json:"spec"`
	Placement api.Placement     `json:"placement"`
	Rollout   api.RolloutPolicy `json:"rollout,omitzero"`
	// SecretFingerprints identifies the values of each secret set, by set name.
	SecretFingerprints map[string]string `json:"secret_fingerprints"`
}

// SealRecovery encrypts and authenticates r for one deployment.
func (s *Store) SealRecovery(tx *store.Tx, deploymentID string, r Recovery) ([]byte, error) {
	plaintext, err := json.Marshal(r)
	if err != nil {
		return nil, fmt.Errorf("encode recovery data: %w", err)
	}
	return s.vault.Encrypt(tx, recoveryPurpose(deploymentID), plaintext)
}

// OpenRecovery reverses [Store.SealRecovery]. It returns [vault.ErrDecrypt]
// unless data was sealed with this fleet's key and for the same deploymentID.
func (s *Store) OpenRecovery(tx *store.Tx, deploymentID string, data []byte) (r Recovery, err error) {
	plaintext, err := s.vault.Decrypt(tx, recoveryPurpose(deploymentID), data)
	if err == nil {
		err = json.Unmarshal(plaintext, &r)
	}
	return r, err
}

func recoveryPurpose(deploymentID string) string { return "recovery/" + deploymentID }
