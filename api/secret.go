package api

import (
	"net/http"
	"strings"
	"time"
	"unicode/utf8"
)

// GetSecrets returns the secret sets assigned to the calling node. The response
// is an envelope containing a [SecretsDocument]. Each response is encrypted and
// signed, and has a higher sequence number (seq) than the previous one, so the agent
// can detect replays. See PROTOCOL.md, "Secrets".
var GetSecrets = Endpoint[DocumentRequest, Envelope]{
	Method: http.MethodGet, Path: "/agent/v1/secrets", Errors: []Code{NoEncryptionKey, SecretsTooLarge},
}

// SecretsDocument holds all secret sets assigned to a node. It replaces the
// previous document, so the agent must delete any set it omits.
type SecretsDocument struct {
	// Version of the node's secrets, comparable to `cursors.secrets` in a
	// heartbeat response.
	Cursor int64 `json:"cursor"`
	// JSON-encoded [SecretSets], encrypted with the node's public key and bound
	// to the enclosing [Envelope].
	Sealed []byte `json:"sealed"`
}

// SecretSets is the plaintext of encrypted secrets.
type SecretSets struct {
	Sets []SecretSet `json:"sets"`
}

// SecretSet is a named group of secret values.
type SecretSet struct {
	Name string `json:"name"`
	// Incremented whenever the values change.
	Version int64 `json:"version"`
	// Local user allowed to read the set, in addition to root.
	AsUser string `json:"as_user,omitempty"`
	// Values by environment variable name. Each is at most 64 KiB and contains
	// no NUL.
	Values map[string]string `json:"values"`
}

// PostSecretReads reports local attempts to read secret sets, whether allowed
// or denied. The server ignores records whose ID it has already stored.
var PostSecretReads = Endpoint[SecretReadsRequest, SecretReadsResponse]{
	Method: http.MethodPost, Path: "/agent/v1/secret-reads",
}

// SecretReadsRequest is a batch of secret read records.
type SecretReadsRequest struct {
	Reads []SecretRead `json:"reads" limit:"..500"`
}

// SecretReadsResponse is an empty object confirming that the records were
// stored.
type SecretReadsResponse struct{}

// SecretRead records that a process on a node requested a secret set.
type SecretRead struct {
	// Deduplication ID, unique per node, such as `<session>.<counter>`.
	ID string `json:"id" limit:"1..255"`
	// Secret set name.
	Set string `json:"set" limit:"1..40"`
	// Version of the set that was returned.
	Version int64 `json:"version,omitempty"`
	// Local user that the process ran as.
	User string `json:"user,omitempty" limit:"..255"`
	// Executable name, without arguments.
	Command string `json:"command,omitempty" limit:"..255"`
	// Time of the request, by the node's estimate of the server clock.
	At time.Time `json:"at"`
	// Whether the request was denied.
	Denied bool `json:"denied,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r SecretReadsRequest) Validate() error {
	if len(r.Reads) > MaxSecretReads {
		return Errorf(Invalid, "reads has %d items (maximum: %d)", len(r.Reads), MaxSecretReads)
	}
	for i, record := range r.Reads {
		switch {
		case record.ID == "" || len(record.ID) > 255:
			return Errorf(Invalid, "reads[%d].id must be 1 to 255 bytes", i)
		case !ValidName(record.Set):
			return Errorf(Invalid, "reads[%d].set is not a valid secret set name", i)
		case len(record.User) > 255 || len(record.Command) > 255:
			return Errorf(Invalid, "reads[%d]: user and command must be at most 255 bytes", i)
		case record.At.IsZero():
			return Errorf(Invalid, "reads[%d].at is required", i)
		}
	}
	return nil
}

// Secret is the metadata of a secret set. Values cannot be read back.
type Secret struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	// Incremented whenever the values change.
	Version int64 `json:"version"`
	// Local user allowed to read the set, in addition to root.
	AsUser string `json:"as_user,omitempty"`
	// Nodes that receive the set, so that local processes can read it with
	// `beckon-agent run`. Apps that use the set receive it regardless of this selector.
	NodeSelector
	// Names of the apps that may use the set. Omitted if any app may.
	AllowedApps []string `json:"allowed_apps,omitempty"`
	// Metadata of each value, sorted by name.
	Values    []SecretValue `json:"values"`
	CreatedAt time.Time     `json:"created_at"`
	UpdatedAt time.Time     `json:"updated_at"`
}

// SecretValue is the metadata of one value in a secret set.
type SecretValue struct {
	Name string `json:"name"`
	// Version of the set in which this value last changed.
	Version   int64 `json:"version"`
	SizeBytes int64 `json:"size_bytes"`
}

// SetSecret creates or partially updates a secret set. Assigned nodes are
// notified immediately; apps receive new values on their next deploy. It
// returns 201 if the set was created. It fails with secrets_too_large if the
// sets of any node or app would exceed 750 KiB.
var SetSecret = Endpoint[SetSecretRequest, SetSecretResponse]{
	Method: http.MethodPost, Path: "/api/v1/secrets/{secret}", Scope: ScopeAdmin,
	AltStatuses: []int{http.StatusCreated},
	Errors:      []Code{NotFound, NodeInactive, WrongNodeKind, NoEncryptionKey, SecretsTooLarge},
}

// SetSecretRequest describes changes to a secret set. Omitted fields and values
// are left unchanged, because clients cannot read values back to resend them.
type SetSecretRequest struct {
	WriteOptions
	// Secret set name: lowercase letters, digits and "-".
	Secret string `path:"secret" json:"-" limit:"1..40"`
	// Values to set, by environment variable name. Each must be at most 64 KiB
	// of UTF-8 without NUL. A set holds up to 200.
	Values map[string]string `json:"values,omitempty" limit:"..200"`
	// Names of values to delete.
	Unset []string `json:"unset,omitempty"`
	// Replaces the nodes that receive the set for `beckon-agent run`. An empty
	// selector makes the set available to apps only.
	NodeSelector *NodeSelector `json:"node_selector,omitempty"`
	// Local user allowed to read the set, in addition to root. An empty string
	// restricts it to root.
	AsUser *string `json:"as_user,omitempty"`
	// Replaces the names of the apps that may use the set. An empty list allows
	// any app.
	AllowedApps *[]string `json:"allowed_apps,omitempty"`
}

// Validate returns an [Invalid] error for the first invalid field, never
// quoting a secret value.
func (r SetSecretRequest) Validate() error {
	switch {
	case !ValidName(r.Secret):
		return Errorf(Invalid,
			"secret set name must be 1 to 40 lowercase letters, digits or hyphens (example: db-main)")
	case len(r.Values) == 0 && len(r.Unset) == 0 && r.NodeSelector == nil && r.AsUser == nil && r.AllowedApps == nil:
		return Errorf(Invalid, "nothing to change: specify values, unset, node_selector, as_user or allowed_apps")
	case r.AsUser != nil && *r.AsUser != "" && !isUserName(*r.AsUser):
		return Errorf(Invalid, "as_user must be a local user name of at most 32 letters, digits, -, _ or .")
	case len(r.Values) > 200:
		return Errorf(Invalid, "values has %d items (maximum: 200)", len(r.Values))
	}
	for name, value := range r.Values {
		switch {
		case !isEnvName(name):
			return Errorf(Invalid,
				"values: invalid environment variable name %q: use 1 to 128 letters, digits or _, "+
					"not starting with a digit",
				Truncate(name, 128))
		case len(value) > MaxSecretValueBytes:
			return Errorf(Invalid,
				"values: %s has %d bytes (maximum: %d)",
				name, len(value), MaxSecretValueBytes)
		case strings.ContainsRune(value, 0) || !utf8.ValidString(value):
			return Errorf(Invalid, "values: %s must be UTF-8 without NUL; encode binary data as base64", name)
		}
	}
	for _, name := range r.Unset {
		if _, alsoSet := r.Values[name]; alsoSet {
			return Errorf(Invalid, "unset: %s also appears in values", name)
		}
	}
	if r.AllowedApps != nil {
		if err := validateAppNames("allowed_apps", *r.AllowedApps); err != nil {
			return err
		}
	}
	if r.NodeSelector != nil {
		return r.NodeSelector.Validate()
	}
	return nil
}

// isEnvName reports whether s is a portable environment variable name.
func isEnvName(s string) bool {
	return isIdentifier(s, 128) && !strings.ContainsRune(s, '-') && (s[0] < '0' || s[0] > '9')
}

func isUserName(s string) bool {
	return isIdentifier(strings.ReplaceAll(s, ".", ""), 32) && len(s) <= 32 && s[0] != '-'
}

// SetSecretResponse is the metadata of the stored secret set.
type SetSecretResponse struct {
	Secret
	// Names of the apps that use the set. They get changes on their next deploy.
	Apps    []string `json:"apps,omitempty"`
	Created bool     `json:"-"`
}

// HTTPStatus returns 201 if the set was created and 200 otherwise.
func (r SetSecretResponse) HTTPStatus() int { return putStatus(r.Created) }

// ListSecrets lists secret sets without their values, sorted by name.
var ListSecrets = Endpoint[ListSecretsRequest, Page[Secret]]{
	Method: http.MethodGet, Path: "/api/v1/secrets", Scope: ScopeRead,
}

// ListSecretsRequest holds the parameters of [ListSecrets].
type ListSecretsRequest struct{ PageRequest }

// GetSecret returns a secret set's metadata, consumers and recent reads.
var GetSecret = Endpoint[SecretRequest, SecretDetails]{
	Method: http.MethodGet, Path: "/api/v1/secrets/{secret}", Scope: ScopeRead,
	Errors: []Code{NotFound},
}

// SecretRequest identifies a secret set.
type SecretRequest struct {
	// Secret set ID or name.
	Secret string `path:"secret" json:"-"`
}

// SecretDetails is a secret set's metadata and usage.
type SecretDetails struct {
	Secret
	// Names of up to 200 active nodes that match the node selector.
	AssignedNodes []string `json:"assigned_nodes"`
	// Total number of assigned nodes.
	AssignedCount int `json:"assigned_count"`
	// Names of the apps that use the set or are being deployed with it.
	Apps []string `json:"apps"`
	// The 50 most recent deliveries to apps, newest first. Deliveries are
	// retained for 30 days, up to 100 per node.
	Deliveries []SecretDelivery `json:"deliveries"`
	// The 50 most recent reads, newest first. Reads are retained for 30 days,
	// up to 1000 per node.
	Reads []NodeSecretRead `json:"reads"`
}

// SecretDelivery records that a node was sent a secret set for a deploy command.
type SecretDelivery struct {
	NodeID string `json:"node_id"`
	// Node name.
	Node string `json:"node"`
	// App name.
	App       string `json:"app"`
	CommandID string `json:"command_id"`
	// Version of the set that was sent.
	Version int64     `json:"version"`
	At      time.Time `json:"at"`
}

// NodeSecretRead is a [SecretRead] with the node that reported it.
type NodeSecretRead struct {
	NodeID string `json:"node_id"`
	// Node name.
	Node string `json:"node"`
	SecretRead
}

// DeleteSecret deletes a secret set and notifies its nodes immediately. Unless
// forced, it fails with secret_in_use while apps use the set.
var DeleteSecret = Endpoint[DeleteSecretRequest, Secret]{
	Method: http.MethodDelete, Path: "/api/v1/secrets/{secret}", Scope: ScopeAdmin,
	Errors: []Code{NotFound, SecretInUse},
}

// DeleteSecretRequest identifies the secret set to delete.
type DeleteSecretRequest struct {
	WriteOptions
	// Secret set ID or name.
	Secret string `path:"secret" json:"-"`
	// Delete even if apps use the set. They keep running but cannot be deployed
	// until updated.
	Force bool `query:"force" json:"-"`
}

// RekeySecrets re-encrypts all secret values, app specs, file keys and registry
// passwords with a new key. It also replaces the server's secret key file, which
// protects that key, unless the server uses PostgreSQL and --storage, in which case
// other servers may have copies of the file. An interrupted rekey resumes when a
// server next starts.
var RekeySecrets = Endpoint[RekeySecretsRequest, SecretKey]{
	Method: http.MethodPost, Path: "/api/v1/secret-key", Scope: ScopeAdmin,
}

// RekeySecretsRequest is empty.
type RekeySecretsRequest struct{ WriteOptions }

// SecretKey is the identifier of the key that encrypts secrets at rest.
type SecretKey struct {
	// Opaque ID that reveals nothing about the key.
	ID string `json:"id"`
}
