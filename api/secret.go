package api

import (
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// GetSecrets is every secret set that the calling node may have: an envelope
// whose data is a SecretsDocument (PROTOCOL.md section 7). It is signed and sealed
// anew for each answer, so that an old one is known by its seq.
var GetSecrets = Endpoint[DocumentRequest, Envelope]{
	Method: http.MethodGet, Path: "/agent/v1/secrets", Errors: []Code{CannotSeal, SecretsTooLarge},
}

// SecretsDocument takes the place of the one before: a set that is not in it any
// more is to be gone from the node.
type SecretsDocument struct {
	Cursor int64  `json:"cursor"` // the secrets cursor that this is of
	Sealed []byte `json:"sealed"` // a SecretSets, sealed to the node as a part of this envelope's data
}

// SecretSets is what is sealed, as JSON.
type SecretSets struct {
	Sets []SecretSet `json:"sets"`
}

// SecretSet is a secret set with its values.
type SecretSet struct {
	Name    string            `json:"name"`
	Version int64             `json:"version"`           // counts up with each change of values
	AsUser  string            `json:"as_user,omitempty"` // the local user who may have it, beside root
	Values  map[string]string `json:"values"`            // by the name of an environment variable; without NUL, at most 64 KiB each
}

// PostSecretReads tells who has read a set on the node, or was refused it. One
// that was told before is dropped, by its id.
var PostSecretReads = Endpoint[SecretReadsRequest, SecretReadsResponse]{Method: http.MethodPost, Path: "/agent/v1/secret-reads"}

// SecretReadsRequest is at most MaxReads of them.
type SecretReadsRequest struct {
	Reads []SecretRead `json:"reads" limit:"..500"`
}

// SecretReadsResponse says that they are stored.
type SecretReadsResponse struct{}

// SecretRead is a process on a node that asked for a set.
type SecretRead struct {
	ID      string    `json:"id" limit:"1..255"` // one for each read of a node, as "<instance>.<counter>"
	Set     string    `json:"set" limit:"1..40"`
	Version int64     `json:"version,omitempty"`               // that it got
	User    string    `json:"user,omitempty" limit:"..255"`    // the local user that it runs as
	Command string    `json:"command,omitempty" limit:"..255"` // the program's name; never its arguments
	At      time.Time `json:"at"`                              // by the server's clock, as the node knows it
	Denied  bool      `json:"denied,omitempty"`                // it got nothing
}

// Validate names the first member that breaks its rule.
func (r SecretReadsRequest) Validate() error {
	if len(r.Reads) > MaxSecretReads {
		return Errorf(Invalid, "reads has %d items, and %d is the most", len(r.Reads), MaxSecretReads)
	}
	for i, read := range r.Reads {
		switch {
		case read.ID == "" || len(read.ID) > 255:
			return Errorf(Invalid, "reads[%d].id must be 1 to 255 bytes", i)
		case !ValidName(read.Set):
			return Errorf(Invalid, "reads[%d].set is no name of a secret set", i)
		case len(read.User) > 255 || len(read.Command) > 255:
			return Errorf(Invalid, "reads[%d]: user and command must be at most 255 bytes", i)
		case read.At.IsZero():
			return Errorf(Invalid, "reads[%d].at is required", i)
		}
	}
	return nil
}

// Secret is what is known of a secret set. Its values are never shown again.
type Secret struct {
	ID           string        `json:"id"`
	Name         string        `json:"name"`
	Version      int64         `json:"version"` // counts up with each change of values
	AsUser       string        `json:"as_user,omitempty"`
	NodeSelector               // that may have it by themselves, for `beckon-agent run`; apps take it wherever they run
	Values       []SecretValue `json:"values"` // by name
	CreatedAt    time.Time     `json:"created_at"`
	UpdatedAt    time.Time     `json:"updated_at"`
}

// SecretValue is a value of which only this is shown.
type SecretValue struct {
	Name      string `json:"name"`
	Version   int64  `json:"version"` // of the set, since when it is this value
	SizeBytes int64  `json:"size_bytes"`
}

// SetSecret makes a set, or changes what the request names and leaves the rest:
// values cannot be read back, so nobody could send them all again. The nodes that
// have the set learn it at once, apps with their next deploy. 201 when it is new.
var SetSecret = Endpoint[SetSecretRequest, SetSecretResponse]{
	Method: http.MethodPost, Path: "/api/v1/secrets/{secret}", Scope: ScopeAdmin, AltStatuses: []int{http.StatusCreated},
	Errors: []Code{NotFound, NodeInactive, CannotSeal, SecretsTooLarge},
}

// SetSecretRequest names what is to change.
type SetSecretRequest struct {
	WriteOptions
	Secret       string            `path:"secret" json:"-" limit:"1..40"`  // its name: lower-case letters, digits and -
	Values       map[string]string `json:"values,omitempty" limit:"..200"` // to set, by the name of an environment variable; at most 65536 bytes each
	Unset        []string          `json:"unset,omitempty"`                // names of values to take away
	NodeSelector *NodeSelector     `json:"node_selector,omitempty"`        // as a whole; an empty one leaves the set to apps
	AsUser       *string           `json:"as_user,omitempty"`              // "" leaves it to root
}

// Validate names the first member that breaks its rule. It quotes no value.
func (r SetSecretRequest) Validate() error {
	switch {
	case !ValidName(r.Secret):
		return Errorf(Invalid, "the name of a secret set is 1 to 40 lower-case letters, digits and -, as db-main")
	case len(r.Values) == 0 && len(r.Unset) == 0 && r.NodeSelector == nil && r.AsUser == nil:
		return Errorf(Invalid, "there is nothing to change: values, unset, places and as_user are all absent")
	case r.AsUser != nil && *r.AsUser != "" && !isUser(*r.AsUser):
		return Errorf(Invalid, "as_user must be the name of a local user, at most 32 letters, digits, -, _ and .")
	case len(r.Values) > 200:
		return Errorf(Invalid, "values has %d items, and 200 is the most", len(r.Values))
	}
	for name, value := range r.Values {
		switch {
		case !isVariable(name):
			return Errorf(Invalid, "values: %q cannot name an environment variable: 1 to 128 letters, digits and _, and no digit first", Truncate(name, 128))
		case len(value) > MaxSecretValueBytes:
			return Errorf(Invalid, "values: %s has %d bytes, and %d is the most", name, len(value), MaxSecretValueBytes)
		case strings.ContainsRune(value, 0) || !utf8.ValidString(value):
			return Errorf(Invalid, "values: %s is not UTF-8 or holds a NUL, which no environment takes; send it as base64", name)
		}
	}
	for _, name := range r.Unset {
		if _, both := r.Values[name]; both {
			return Errorf(Invalid, "unset: %s is in values as well", name)
		}
	}
	if r.NodeSelector != nil {
		return r.NodeSelector.Validate()
	}
	return nil
}

// validateSets checks the secret sets that an app takes.
func validateSets(names []string) error {
	if len(names) > 20 {
		return Errorf(Invalid, "secrets names %d sets, and 20 is the most", len(names))
	}
	for i, name := range names {
		if !ValidName(name) || slices.Contains(names[:i], name) {
			return Errorf(Invalid, "secrets: %q is no name of a secret set, or is there twice", Truncate(name, 40))
		}
	}
	return nil
}

// isVariable reports whether every shell can use an environment variable of that
// name.
func isVariable(s string) bool {
	return nameOf(s, 128) && !strings.ContainsRune(s, '-') && (s[0] < '0' || s[0] > '9')
}

func isUser(s string) bool {
	return nameOf(strings.ReplaceAll(s, ".", ""), 32) && len(s) <= 32 && s[0] != '-'
}

// SetSecretResponse is the set as stored.
type SetSecretResponse struct {
	Secret
	Created bool `json:"-"`
}

// HTTPStatus is 201 when the set is new.
func (r SetSecretResponse) HTTPStatus() int { return putStatus(r.Created) }

// ListSecrets lists the secret sets by name.
var ListSecrets = Endpoint[ListSecretsRequest, Page[Secret]]{Method: http.MethodGet, Path: "/api/v1/secrets", Scope: ScopeRead}

// ListSecretsRequest pages.
type ListSecretsRequest struct{ PageRequest }

// GetSecret shows a secret set, who has it and who has read it.
var GetSecret = Endpoint[SecretRequest, SecretDetails]{Method: http.MethodGet, Path: "/api/v1/secrets/{secret}", Scope: ScopeRead, Errors: []Code{NotFound}}

// SecretRequest names a secret set by id or name.
type SecretRequest struct {
	Secret string `path:"secret" json:"-"` // id or name
}

// SecretDetails is a secret set and its use.
type SecretDetails struct {
	Secret
	AssignedNodes []string         `json:"assigned_nodes"` // names of the active nodes that may have it by itself; at most 200
	AssignedCount int              `json:"assigned_count"` // all of them
	Apps          []string         `json:"apps"`           // that take it, by name
	Reads         []NodeSecretRead `json:"reads"`          // the newest first, at most 50
}

// NodeSecretRead is a read, and where.
type NodeSecretRead struct {
	NodeID string `json:"node_id"`
	Node   string `json:"node"` // its name
	SecretRead
}

// DeleteSecret takes a set away from everybody: the nodes that have it learn it
// at once. While apps take it, it is refused unless forced; then they cannot be
// deployed any more as they are.
var DeleteSecret = Endpoint[DeleteSecretRequest, Secret]{
	Method: http.MethodDelete, Path: "/api/v1/secrets/{secret}", Scope: ScopeAdmin, Errors: []Code{NotFound, SecretInUse},
}

// DeleteSecretRequest names a secret set, and may force it.
type DeleteSecretRequest struct {
	WriteOptions
	Secret string `path:"secret" json:"-"` // id or name
	Force  bool   `query:"force" json:"-"` // though apps take it
}

// RekeySecrets makes a new key, outside of the database, and encrypts all values
// with it. Where that was interrupted, it goes on by itself at the next start.
var RekeySecrets = Endpoint[RekeySecretsRequest, SecretKey]{Method: http.MethodPost, Path: "/api/v1/secret-key", Scope: ScopeAdmin}

// RekeySecretsRequest is empty.
type RekeySecretsRequest struct{ WriteOptions }

// SecretKey is the key with which values are encrypted in the database.
type SecretKey struct {
	ID string `json:"id"` // which tells it from others, and nothing else
}
