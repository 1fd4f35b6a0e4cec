package api

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode"
)

// GetAccess returns the SSH keys authorized on the calling node. The response
// is an envelope containing an [AccessDocument]. Each response has a higher
// sequence number (seq) than the previous one, so the agent can detect replays.
// See PROTOCOL.md, "SSH access".
var GetAccess = Endpoint[DocumentRequest, Envelope]{Method: http.MethodGet, Path: "/agent/v1/access"}

// AccessDocument is the complete list of SSH keys authorized on a node. It
// replaces the previous document, so any key it omits is revoked.
type AccessDocument struct {
	// Version of the node's SSH grants, comparable to `cursors.access` in a
	// heartbeat response.
	Cursor int64 `json:"cursor"`
	// Time the document was signed.
	ServerTime time.Time `json:"server_time"`
	// Time after which the node must deny all keys: 7 days after signing.
	ValidUntil time.Time   `json:"valid_until"`
	Keys       []AccessKey `json:"keys"`
}

// AccessKey authorizes an SSH public key to log in as a local user until it
// expires.
type AccessKey struct {
	GrantID string `json:"grant_id"`
	// Local user name: letters, digits, "-", "_", "." and "@", starting with a
	// letter, digit or "_".
	User string `json:"user" limit:"1..64"`
	// Public key in OpenSSH format ("type base64"), without a comment.
	Key string `json:"key"`
	// Options for authorized_keys, such as no-pty or command=/usr/bin/backup.
	// Values are unquoted; the agent quotes and escapes them for sshd.
	Options   []string  `json:"options,omitempty" limit:"..20"`
	ExpiresAt time.Time `json:"expires_at"`
}

// Validate checks that k can be written as an authorized_keys line without
// injecting additional keys or options.
func (k AccessKey) Validate() error {
	if !isLoginName(k.User) {
		return Errorf(Invalid,
			"user must be a local user name: 1 to 64 letters, digits, -, _, . or @, starting "+
				"with a letter, digit or _")
	}
	if KeyBlob(k.Key) == nil {
		return Errorf(Invalid, "key must be one public key in OpenSSH format (the contents of a .pub file)")
	}
	if len(k.Options) > 20 {
		return Errorf(Invalid, "options has %d items (maximum: 20)", len(k.Options))
	}
	for _, option := range k.Options {
		if err := checkSSHKeyOption(option); err != nil {
			return err
		}
	}
	return nil
}

func isLoginName(s string) bool {
	return isIdentifier(strings.NewReplacer(".", "", "@", "").Replace(s), 64) &&
		len(s) <= 64 && !strings.ContainsRune("-.@", rune(s[0]))
}

// KeyBlob decodes a public key of the form "type base64" to the SSH wire
// format, from which fingerprints and sshd's %k token are derived. It returns
// nil if the key is malformed.
func KeyBlob(text string) []byte {
	keyType, encoded, _ := strings.Cut(text, " ")
	blob, err := base64.StdEncoding.Strict().DecodeString(encoded)
	if err != nil || strings.ContainsAny(encoded, "\r\n") || keyType == "" || len(blob) > MaxSSHKeyBytes {
		return nil
	}
	if !bytes.HasPrefix(blob, append(binary.BigEndian.AppendUint32(nil, uint32(len(keyType))), keyType...)) {
		return nil // the type embedded in the blob must match the prefix
	}
	return blob
}

// The authorized_keys options allowed in a grant. They only control what a
// session may do. Options such as cert-authority, which let a key authorize
// other keys, are deliberately excluded.
var (
	flagOptions = []string{
		"X11-forwarding", "agent-forwarding", "no-X11-forwarding", "no-agent-forwarding",
		"no-port-forwarding", "no-pty",
		"no-touch-required", "no-user-rc", "port-forwarding", "pty", "restrict", "user-rc", "verify-required",
	}
	valueOptions = []string{"command", "from", "permitlisten", "permitopen"}
)

func checkSSHKeyOption(option string) error {
	name, value, hasValue := strings.Cut(option, "=")
	switch {
	case !hasValue && slices.Contains(flagOptions, name):
		return nil
	case !hasValue || !slices.Contains(valueOptions, name):
		return Errorf(Invalid,
			"options: unsupported option %q (supported: %s, %s=VALUE)",
			Truncate(name, 40), strings.Join(flagOptions, ", "), strings.Join(valueOptions, "=VALUE, "))
	case value == "" || len(value) > 1000 ||
		strings.ContainsFunc(value, func(r rune) bool { return !unicode.IsPrint(r) }):
		return Errorf(Invalid,
			"options: the value of %s must be 1 to 1000 bytes of printable text without line breaks",
			name)
	case value[0] == '"':
		return Errorf(Invalid, "options: specify the value of %s without quotes", name)
	case strings.HasSuffix(value, `\`):
		return Errorf(Invalid,
			`options: the value of %s must not end with \, which would escape the closing quote`, name)
	}
	return nil
}

// PostAccessLog reports the keys that the agent authorized for sshd. The server
// ignores records whose ID it has already stored, and records for grants not
// assigned to the node.
var PostAccessLog = Endpoint[AccessLogRequest, AccessLogResponse]{
	Method: http.MethodPost, Path: "/agent/v1/access-log",
}

// AccessLogRequest is a batch of SSH key authorizations.
type AccessLogRequest struct {
	Uses []AccessLogEntry `json:"uses" limit:"..500"`
}

// AccessLogResponse is an empty object confirming that the records were stored.
type AccessLogResponse struct{}

// AccessLogEntry records that sshd looked up a key and the agent authorized it. The
// lookup happens before the client proves that it has the private key, so only the
// sshd log shows whether the login succeeded.
type AccessLogEntry struct {
	// Deduplication ID, unique per node, such as `<session>.<counter>`.
	ID      string `json:"id" limit:"1..255"`
	GrantID string `json:"grant_id"`
	// Time of the lookup, by the node's estimate of the server clock.
	At time.Time `json:"at"`
}

// Validate returns an [Invalid] error for the first invalid field.
func (r AccessLogRequest) Validate() error {
	if len(r.Uses) > MaxAccessLogEntries {
		return Errorf(Invalid, "uses has %d items (maximum: %d)", len(r.Uses), MaxAccessLogEntries)
	}
	for i, u := range r.Uses {
		if u.ID == "" || len(u.ID) > 255 || u.At.IsZero() {
			return Errorf(Invalid, "uses[%d]: id (1 to 255 bytes) and at are required", i)
		}
	}
	return nil
}
