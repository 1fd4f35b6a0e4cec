package seal

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"regexp"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// Pin is the SHA-256 fingerprint of a DER-encoded CA certificate, as 64
// lowercase hex digits. See PROTOCOL.md, "CA pin".
type Pin string

// PinOf returns the fingerprint of c.
func PinOf(c *x509.Certificate) Pin {
	sum := sha256.Sum256(c.Raw)
	return Pin(hex.EncodeToString(sum[:]))
}

var pinLabel = regexp.MustCompile(`^(?i:sha-?256(?: fingerprint)? *[=:])`)

// ParsePin parses a fingerprint, such as the output of `openssl x509
// -fingerprint -sha256`. It ignores case, colons, whitespace and a leading
// "sha256:" or "SHA256 Fingerprint=". Errors have the code [api.Invalid].
func ParsePin(s string) (Pin, error) {
	text := pinLabel.ReplaceAllString(strings.TrimSpace(s), "")
	text = strings.ToLower(strings.NewReplacer(":", "", " ", "", "\t", "", "\r", "", "\n", "").Replace(text))
	if text == "" {
		return "", api.Errorf(api.Invalid,
			"the pin is empty; expected the CA certificate's SHA-256 as 64 hex digits")
	}
	raw, err := hex.DecodeString(text)
	if err != nil || len(raw) != sha256.Size {
		return "", api.Errorf(api.Invalid,
			"invalid pin (%d characters without separators); expected the CA certificate's "+
				"SHA-256 as 64 hex digits",
			len(text))
	}
	return Pin(text), nil
}
