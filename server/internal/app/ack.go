package app

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/dbrecord"
	"github.com/beckon-fleet/beckon/server/internal/node"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// ExtractSecrets implements [command.SecretSealer]. For a deploy command that an
// operator sent directly, it stores the spec encrypted and returns a payload with
// confidential values redacted, as in any other deploy.
func (h *CommandHooks) ExtractSecrets(
	tx *store.Tx, owner string, kind api.AnyKind, payload json.RawMessage,
) (json.RawMessage, error) {
	if kind.Name() != api.Deploy.Name() {
		return payload, nil
	}
	p, err := decodePayload[api.DeployPayload](string(payload))
	if err != nil {
		return nil, err
	}
	if p.RevisionSHA256 != "" {
		return nil, api.Errorf(api.Invalid, "a raw deploy must have a complete spec and no revision_sha256")
	}
	auditSpec(tx, "raw deploy of "+p.App, p.Spec, nil)
	if err := h.cfg.Secrets.CheckSets(tx, p.App, p.Spec.SecretSets()); err != nil {
		return nil, err
	}
	if p.RevisionSHA256, err = h.cfg.Revisions.PutRawSpec(tx, owner, p.Spec); err != nil {
		return nil, err
	}
	p.HostAccess = p.HostAccess || len(p.Spec.HostAccess()) > 0
	p.Spec = p.Spec.Redact()
	return json.Marshal(p)
}

// SealSecrets implements [command.SecretSealer]. It returns the confidential
// input of a deploy command, encrypted for the calling agent. See PROTOCOL.md,
// "Acknowledgement".
func (h *CommandHooks) SealSecrets(tx *store.Tx, c command.Command, to auth.Caller) (res api.AckResponse, err error) {
	if c.Kind != api.Deploy.Name() {
		return res, nil
	}
	p, err := decodePayload[api.DeployPayload](c.Payload)
	if err != nil {
		return res, err
	}
	secrets, versions, err := h.commandSecrets(tx, c, p)
	if err != nil {
		return res, err
	}
	key, err := node.EncryptionKey(tx, to.Node, to.Key)
	if errors.Is(err, api.NoEncryptionKey) && !to.Signed && len(versions) == 0 && len(secrets.Databases) == 0 {
		secrets.Registries = nil
		return api.AckResponse{Secrets: &secrets}, nil
	}
	if err != nil {
		return res, err
	}
	if secrets.Sets, err = h.cfg.Secrets.Deliver(tx, to, p.App, c.ID, versions); err != nil {
		return res, err
	}
	plaintext, err := json.Marshal(secrets)
	if err != nil {
		return res, fmt.Errorf("encode command secrets: %w", err)
	}
	if len(plaintext) > maxCommandSecretsBytes {
		return res, ackTooLarge(p.App, len(plaintext))
	}
	res.Sealed, err = seal.Seal(key, seal.CommandInfo(to.Node, c.ID), plaintext)
	return res, err
}

// commandSecrets returns all confidential input of a deploy except its secret sets.
// versions maps the name of each secret set to the version to deliver.
func (h *CommandHooks) commandSecrets(
	tx *store.Tx, c command.Command, p api.DeployPayload,
) (secrets api.CommandSecrets, versions map[string]int64, err error) {
	d, err := commandDeployment(tx, c, p.DeploymentID)
	if errors.Is(err, api.NotFound) {
		versions = map[string]int64{}
		for _, name := range p.Spec.SecretSets() {
			versions[name] = 0 // a raw command gets the current version
		}
		if secrets, err = h.cfg.specSecrets(tx, p.Spec); err == nil {
			secrets.Revision, err = h.cfg.Revisions.RawContent(tx, cmp.Or(c.BatchID, c.ID))
		}
		return secrets, versions, err
	}
	if err != nil {
		return secrets, nil, err
	}
	r, err := revision.Get(tx, d.RevisionID)
	if err != nil {
		return secrets, nil, err
	}
	if secrets, err = h.cfg.revisionSecrets(tx, r, d.ID); err == nil {
		secrets.Databases, err = dbrecord.LinkCredentials(tx, h.cfg.Vault, c.NodeID, r.App, r.Redacted)
	}
	return secrets, r.Secrets, err
}

// specSecrets returns the registry credentials and file keys for a spec.
func (c Config) specSecrets(tx *store.Tx, spec api.AppSpec) (secrets api.CommandSecrets, err error) {
	secrets.FileKeys = map[string]string{}
	for _, archive := range spec.Archives() {
		// Only a raw command can refer to a missing file. Its download will fail.
		key, err := c.Files.Key(tx, archive.FileID)
		if ignoreNotFound(err) != nil {
			return secrets, err
		}
		if key != "" {
			secrets.FileKeys[archive.FileID] = key
		}
	}
	secrets.Registries, err = c.Images.Credentials(tx, spec)
	return secrets, err
}

// revisionSecrets is like specSecrets, and adds the spec and the recovery data: an
// encrypted copy of the revision that the node stores in case the server loses it.
func (c Config) revisionSecrets(
	tx *store.Tx, r revision.Revision, deploymentID string,
) (secrets api.CommandSecrets, err error) {
	content, nodeSpec, err := c.Revisions.Content(tx, r.ID)
	if err != nil {
		return secrets, err
	}
	if secrets, err = c.specSecrets(tx, nodeSpec); err != nil {
		return secrets, err
	}
	recovery := revision.Recovery{Revision: r, SecretFingerprints: map[string]string{}}
	if recovery.Spec, err = c.Revisions.Spec(tx, r.ID); err != nil {
		return secrets, err
	}
	for name, version := range r.Secrets {
		if recovery.SecretFingerprints[name], err = c.Secrets.Fingerprint(tx, name, version); err != nil {
			return secrets, err
		}
	}
	err = tx.QueryRow(`SELECT placement, rollout_policy FROM apps WHERE id = $1`, r.AppID).
		Scan(store.JSON(&recovery.Placement), store.JSON(&recovery.Rollout))
	if err != nil {
		return secrets, fmt.Errorf("read placement: %w", err)
	}
	secrets.Revision = content
	secrets.RecoveryData, err = c.Revisions.SealRecovery(tx, deploymentID, recovery)
	return secrets, err
}

// maxCommandSecretsBytes is the largest encoded [api.CommandSecrets], in bytes, that
// fits in a response after encryption and base64 encoding.
const maxCommandSecretsBytes = (api.MaxBody - 4<<10) / 4 * 3

// maxCredentialBytes is an upper bound for an encoded [api.DatabaseCredential].
const maxCredentialBytes = 2 << 10

// checkAckSize returns [api.SecretsTooLarge] if the spec and secrets of r would not
// fit in the response to the agent's acknowledgement.
func (c Config) checkAckSize(tx *store.Tx, r revision.Revision) error {
	secrets, err := c.revisionSecrets(tx, r, "")
	if err != nil {
		return err
	}
	encoded, err := json.Marshal(secrets)
	if err != nil {
		return fmt.Errorf("encode command secrets: %w", err)
	}
	size, err := c.Secrets.Size(tx, r.Secrets)
	size += len(r.Redacted.Databases()) * maxCredentialBytes
	if size += len(encoded) + len(`,"sets":[]`); err == nil && size > maxCommandSecretsBytes {
		return ackTooLarge(r.App, size)
	}
	return err
}

func ackTooLarge(appName string, size int) error {
	return api.Errorf(api.SecretsTooLarge,
		"the spec and secret sets of %s take %d KiB to deliver, and the limit is %d KiB; "+
			"move large values into mounted files", appName, (size+1023)>>10, maxCommandSecretsBytes>>10)
}
