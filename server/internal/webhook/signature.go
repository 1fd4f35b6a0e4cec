package webhook

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"net/http"
	"slices"
	"strings"
)

// verify reports whether a request proves that its sender knows the secret. digest
// identifies the delivery, so that replays can be detected. It is a hash of only the
// parts of the request that an eavesdropper cannot change. The delivery IDs of GitHub
// and Gitea are not signed, so they are left out.
func verify(secret []byte, header http.Header, body []byte) (digest string, ok bool) {
	var id string
	signature := hex.EncodeToString(sign(secret, "", body))
	switch {
	case equal(header.Get("X-Hub-Signature-256"), "sha256="+signature),
		equal(header.Get("X-Gitea-Signature"), signature),
		equal(header.Get("X-Forgejo-Signature"), signature):
	case hasStandardSignature(secret, header, body):
		id = header.Get("Webhook-Id")
	case equal(header.Get("X-Gitlab-Token"), string(secret)):
		id = header.Get("Idempotency-Key")
	default:
		return "", false
	}
	hash := sha256.New()
	hash.Write([]byte(id + "\n"))
	hash.Write(body)
	return hex.EncodeToString(hash.Sum(nil)), true
}

// hasStandardSignature checks the signature that GitLab creates with a signing
// token. See https://www.standardwebhooks.com.
func hasStandardSignature(secret []byte, header http.Header, body []byte) bool {
	encoded, isToken := strings.CutPrefix(string(secret), "whsec_")
	key, err := base64.StdEncoding.DecodeString(encoded)
	if !isToken || err != nil {
		return false
	}
	prefix := header.Get("Webhook-Id") + "." + header.Get("Webhook-Timestamp") + "."
	want := "v1," + base64.StdEncoding.EncodeToString(sign(key, prefix, body))
	return slices.ContainsFunc(strings.Fields(header.Get("Webhook-Signature")), func(got string) bool {
		return equal(got, want)
	})
}

func sign(key []byte, prefix string, body []byte) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(prefix))
	mac.Write(body)
	return mac.Sum(nil)
}

// equal compares in constant time. Hashing hides the lengths too.
func equal(a, b string) bool {
	x, y := sha256.Sum256([]byte(a)), sha256.Sum256([]byte(b))
	return hmac.Equal(x[:], y[:])
}
