package blob

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/beckon-fleet/beckon/api"
)

// Receive copies the body of an upload to w and returns its SHA-256 hash and size.
// It returns [api.TooLarge] if the body exceeds maxSize bytes, and [api.Invalid] if
// the body is incomplete or wantSHA256 is set and does not match. Other errors come
// from w.
func Receive(w io.Writer, body io.Reader, maxSize int64, wantSHA256 string) (Descriptor, error) {
	sum := sha256.New()
	in := &errReader{r: io.LimitReader(body, maxSize+1)}
	size, err := io.Copy(io.MultiWriter(w, sum), in)
	d := Descriptor{SHA256: hex.EncodeToString(sum.Sum(nil)), Size: size}
	_, tooLarge := errors.AsType[*http.MaxBytesError](in.err)
	switch {
	case tooLarge || size > maxSize:
		return d, api.Errorf(api.TooLarge, "the file is larger than %d bytes", maxSize)
	case in.err != nil:
		return d, api.Errorf(api.Invalid, "request body is incomplete; retry the upload").WithCause(in.err)
	case err != nil:
		return d, fmt.Errorf("write file: %w", err)
	case wantSHA256 != "" && wantSHA256 != d.SHA256:
		return d, api.Errorf(api.Invalid,
			"digest mismatch: the body's sha256 is %s but %s is %s; retry the upload",
			d.SHA256, api.HeaderDigest, wantSHA256)
	}
	return d, nil
}

// errReader records read errors, to distinguish them from write errors after io.Copy.
type errReader struct {
	r   io.Reader
	err error
}

func (r *errReader) Read(p []byte) (int, error) {
	n, err := r.r.Read(p)
	if err != io.EOF {
		r.err = err
	}
	return n, err
}
