package agechunk

import (
	"bytes"
	"crypto/rand"
	"io"
	"slices"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestCiphertextSizeAndRoundTrip(t *testing.T) {
	key, err := GenerateKey()
	if err != nil {
		t.Fatal(err)
	}
	const chunk = api.TransferChunkBytes
	for _, size := range []int{1, blockSize, blockSize + 1, chunk - 1, chunk, chunk + 1, 2 * chunk} {
		plaintext := make([]byte, size)
		rand.Read(plaintext)
		var file []byte
		for part := range slices.Chunk(plaintext, chunk) {
			encrypted, err := Encrypt(key.Recipient().String(), part)
			if err != nil || len(encrypted) >= 1_000_000 {
				t.Fatalf("Encrypt() = %d bytes, %v; want less than 1 MB", len(encrypted), err)
			}
			file = append(file, encrypted...)
		}
		if got := CiphertextSize(int64(size)); got != int64(len(file)) {
			t.Errorf("CiphertextSize(%d) = %d, want %d", size, got, len(file))
		}
		got, err := io.ReadAll(key.NewReader(bytes.NewReader(file), int64(len(file))))
		if err != nil || !bytes.Equal(got, plaintext) {
			t.Errorf("size %d: read %d bytes, %v; want the plaintext", size, len(got), err)
		}
		for _, cut := range []int{len(file) - 1, (len(file)-1)/Size*Size + headerSize, 10} {
			if _, err := io.ReadAll(key.NewReader(bytes.NewReader(file[:cut]), int64(len(file)))); err == nil {
				t.Errorf("size %d: reading a file cut at byte %d succeeded", size, cut)
			}
		}
	}
}
