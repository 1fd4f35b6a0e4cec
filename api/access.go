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

// GetAccess is who may log in to the calling node: an envelope whose data is an
// AccessDocument (PROTOCOL.md section 7.4). It is signed anew for each answer, so
// that an old one is known by its seq.
var GetAccess = Endpoint[DocumentRequest, Envelope]{Method: http.MethodGet, Path: "/agent/v1/access"}

// AccessDocument takes the place of the one before. A key that is not in it opens
// nothing any more.
type AccessDocument struct {
	Cursor     int64       `json:"cursor"` // the access cursor that this is of
	ServerTime time.Time   `json:"server_time"`
	ValidUntil time.Time   `json:"valid_until"` // from then on it lets nobody in
	Keys       []AccessKey `json:"keys"`
}

// AccessKey lets whoever has a key log in as a local user, until it expires.
type AccessKey struct {
	GrantID   string    `json:"grant_id"`
	User      string    `json:"user" limit:"1..64"`
	Key       string    `json:"key"`                            // type and key, as in a file that ssh-keygen makes, without comment
	Options   []string  `json:"options,omitempty" limit:"..20"` // of sshd's authorized_keys, as no-pty or command=/usr/bin/backup
	ExpiresAt time.Time `json:"expires_at"`
}

// Validate keeps a key from being more, in a line for sshd, than what it says.
func (k AccessKey) Validate() error {
	if !isLogin(k.User) {
		return Errorf(Invalid, "user must be the name of a local user: 1 to 64 letters, digits, -, _, . and @, the first of them a letter, a digit or _")
	}
	if KeyBlob(k.Key) == nil {
		return Errorf(Invalid, "key must be one public key, as ssh-keygen writes it into a file that ends with .pub")
	}
	if len(k.Options) > 20 {
		return Errorf(Invalid, "options has %d items, and 20 is the most", len(k.Options))
	}
	for _, option := range k.Options {
		if err := checkOption(option); err != nil {
			return err
		}
	}
	return nil
}

func isLogin(s string) bool {
	return nameOf(strings.NewReplacer(".", "", "@", "").Replace(s), 64) && len(s) <= 64 && !strings.ContainsRune("-.@", rune(s[0]))
}

// KeyBlob is the key itself of a public key without comment, as sshd's %k and a
// fingerprint are made of it; nil where it is none.
func KeyBlob(text string) []byte {
	kind, encoded, _ := strings.Cut(text, " ")
	blob, err := base64.StdEncoding.Strict().DecodeString(encoded)
	if err != nil || strings.ContainsAny(encoded, "\r\n") || kind == "" || len(blob) > MaxSSHKeyBytes {
		return nil
	}
	if !bytes.HasPrefix(blob, append(binary.BigEndian.AppendUint32(nil, uint32(len(kind))), kind...)) {
		return nil // it names its own type
	}
	return blob
}

// The options that a grant may have: those of sshd that say less or more of what
// a session may do, without a value and with one. What makes a key vouch for others
// is none of them.
var (
	plainOptions = []string{
		"X11-forwarding", "agent-forwarding", "no-X11-forwarding", "no-agent-forwarding", "no-port-forwarding", "no-pty",
		"no-touch-required", "no-user-rc", "port-forwarding", "pty", "restrict", "user-rc", "verify-required",
	}
	valueOptions = []string{"command", "from", "permitlisten", "permitopen"}
)

func checkOption(option string) error {
	name, value, has := strings.Cut(option, "=")
	switch {
	case !has && slices.Contains(plainOptions, name):
		return nil
	case !has || !slices.Contains(valueOptions, name):
		return Errorf(Invalid, "options: %q is none of %s, and %s=VALUE", Truncate(name, 40), strings.Join(plainOptions, ", "), strings.Join(valueOptions, "=VALUE, "))
	case value == "" || len(value) > 1000 || strings.ContainsFunc(value, func(r rune) bool { return !unicode.IsPrint(r) }):
		return Errorf(Invalid, "options: the value of %s must have 1 to 1000 bytes, and no line breaks", name)
	case value[0] == '"':
		return Errorf(Invalid, "options: write the value of %s without quotes around it", name)
	case strings.HasSuffix(value, `\`):
		return Errorf(Invalid, `options: the value of %s must not end with \, which sshd takes for a part of what follows`, name)
	}
	return nil
}

// PostAccessLog tells which keys sshd was given. What was told before is dropped, by
// its id.
var PostAccessLog = Endpoint[AccessLogRequest, AccessLogResponse]{Method: http.MethodPost, Path: "/agent/v1/access-log"}

// AccessLogRequest is at most MaxUses of them.
type AccessLogRequest struct {
	Uses []AccessUse `json:"uses" limit:"..500"`
}

// AccessLogResponse says that they are stored.
type AccessLogResponse struct{}

// AccessUse is a key for which sshd asked, and which may log in. Whether it came to
// that, the node's own log says.
type AccessUse struct {
	ID      string    `json:"id" limit:"1..255"` // one for each use on a node, as "<instance>.<counter>"
	GrantID string    `json:"grant_id"`
	At      time.Time `json:"at"` // by the server's clock, as the node knows it
}

// Validate names the first member that breaks its rule.
func (r AccessLogRequest) Validate() error {
	if len(r.Uses) > MaxAccessUses {
		return Errorf(Invalid, "uses has %d items, and %d is the most", len(r.Uses), MaxAccessUses)
	}
	for i, u := range r.Uses {
		if u.ID == "" || len(u.ID) > 255 || u.At.IsZero() {
			return Errorf(Invalid, "uses[%d]: id must be 1 to 255 bytes, and at a time", i)
		}
	}
	return nil
}
