package seal

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"testing"
)

// This is the example in RFC 9421, appendix B.2.6, with the key
// test-key-ed25519.
func TestSignatureBaseMatchesRFC(t *testing.T) {
	decode := func(text string) []byte {
		raw, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			t.Fatal(err)
		}
		return raw
	}
	key, err := x509.ParsePKIXPublicKey(decode("MCowBQYDK2VwAyEAJrQLj5P/89iXES9+vFgrIy29clF9CC/oPPsw3c5D0bs="))
	if err != nil {
		t.Fatal(err)
	}
	signed := signatureBase([]component{
		{`"date"`, "Tue, 20 Apr 2021 02:07:55 GMT"},
		{`"@method"`, "POST"},
		{`"@path"`, "/foo"},
		{`"@authority"`, "example.com"},
		{`"content-type"`, "application/json"},
		{`"content-length"`, "18"},
	}, `("date" "@method" "@path" "@authority" "content-type" "content-length")`+
		`;created=1618884473;keyid="test-key-ed25519"`)
	signature := decode("wqcAqbmYJ2ji2glfAMaRy4gruYYnx2nEFN2HN6jrnDnQCK1u02Gb04v9EDgwUPiu4A0w6vuQv5lIp5WPpBKRCw==")
	if !ed25519.Verify(key.(ed25519.PublicKey), signed, signature) {
		t.Errorf("the RFC's signature does not verify against this base:\n%s", signed)
	}
}
