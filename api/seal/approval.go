package seal

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"strings"
	"unicode"

	"golang.org/x/crypto/argon2"

	"github.com/beckon-fleet/beckon/api"
)

// ApprovalCode lets an operator confirm that a joining node is the intended
// machine. The agent displays the code locally and sends only its hash; the
// operator enters the code to approve the node. The canonical form is
// K7QF-2M9X. See PROTOCOL.md, "Approval code".
type ApprovalCode string

// approvalSymbols is Crockford's base32 alphabet, which omits the easily
// confused letters I, L, O and U.
const approvalSymbols = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"

// Argon2id parameters. Changing them requires a new protocol version.
const (
	approvalTag     = "beckon-approval:v1"
	approvalPasses  = 1
	approvalKiB     = 64 << 10
	approvalThreads = 1
	approvalBytes   = 32
)

// NewApprovalCode generates a code with 40 bits of entropy.
func NewApprovalCode() ApprovalCode { return DeriveApprovalCode([]byte(rand.Text())) }

// DeriveApprovalCode derives a code from secret, such as a private key. It is
// for agents that must not store the code itself. The code reveals nothing
// useful about the secret.
func DeriveApprovalCode(secret []byte) ApprovalCode {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte(approvalTag))
	code := mac.Sum(nil)[:8]
	for i, b := range code {
		code[i] = approvalSymbols[b%32]
	}
	return ApprovalCode(code[:4]) + "-" + ApprovalCode(code[4:])
}

// ParseApprovalCode normalizes user input. It ignores case, spaces and dashes,
// and reads O as 0, I and L as 1, and U as V.
//
// Malformed input yields an [api.Invalid] error that does not quote the input.
// Such input cannot match any node, so it should not count as a failed attempt.
func ParseApprovalCode(input string) (ApprovalCode, error) {
	code := strings.Map(func(r rune) rune {
		switch r = unicode.ToUpper(r); {
		case unicode.IsSpace(r) || unicode.Is(unicode.Dash, r):
			return -1
		case r == 'O':
			return '0'
		case r == 'I' || r == 'L':
			return '1'
		case r == 'U':
			return 'V'
		}
		return r
	}, input)
	if len(code) != 8 || strings.Trim(code, approvalSymbols) != "" {
		return "", api.Errorf(api.Invalid,
			"approval code must be the 8 letters and digits displayed by the agent (example: K7QF-2M9X)")
	}
	return ApprovalCode(code[:4] + "-" + code[4:]), nil
}

// Hash returns the 32-byte Argon2id hash of c. It is salted with the node's
// identity key so that another machine cannot reuse it. Each call takes about
// 50 ms and 64 MiB, so callers should limit concurrency.
func (c ApprovalCode) Hash(identity ed25519.PublicKey) []byte {
	salt := sha256.Sum256(append([]byte(approvalTag), spki(identity)...))
	return argon2.IDKey([]byte(c), salt[:], approvalPasses, approvalKiB, approvalThreads, approvalBytes)
}

// Matches reports whether hash equals c.Hash(identity), using a constant-time
// comparison.
func (c ApprovalCode) Matches(identity ed25519.PublicKey, hash []byte) bool {
	return subtle.ConstantTimeCompare(c.Hash(identity), hash) == 1
}
