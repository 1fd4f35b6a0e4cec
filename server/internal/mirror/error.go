package mirror

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/image"
)

// A permanentError is a failure that retrying does not fix. Its text is safe to show.
type permanentError string

// Error implements the error interface.
func (e permanentError) Error() string { return string(e) }

const errUnsupported = permanentError(
	"the image has an unsupported format; only Docker schema 2 and OCI images without foreign layers can be mirrored")

// Transient errors.
var (
	errStalled     = fmt.Errorf("the registry sent no data for %s", stallTimeout)
	errInterrupted = errors.New("the connection was lost during a download")
)

func digestMismatch(digest string) error {
	return permanentError(fmt.Sprintf(
		"the content of %s does not match its digest; the registry or a proxy has corrupted it", digest))
}

// storeError wraps an error from the built-in registry. It returns nil if err is nil.
func storeError(err error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*api.Error](err); ok {
		return permanentError("cannot store the image: " + e.Detail)
	}
	return permanentError("cannot store the image: " + err.Error())
}

// describeCopyError explains a failed attempt to copy an image from the registry at
// host, and reports whether another attempt may succeed.
func describeCopyError(err error, host string) (message string, transient bool) {
	if e, ok := errors.AsType[permanentError](err); ok {
		return e.Error(), false
	}
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e.Detail, false
	}
	if errors.Is(err, errStalled) || errors.Is(err, errInterrupted) {
		return err.Error(), true
	}
	response, ok := errors.AsType[*transport.Error](err)
	if !ok {
		dns, isDNS := errors.AsType[*net.DNSError](err)
		broken := errors.As(err, new(*net.OpError)) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		return image.DescribeError(err), broken && (!isDNS || !dns.IsNotFound)
	}
	switch response.StatusCode {
	case http.StatusUnauthorized:
		return fmt.Sprintf("authentication failed (HTTP 401); check the image name, "+
			"or run `beckon registry login %s`", host), false
	case http.StatusForbidden:
		return fmt.Sprintf("access denied (HTTP 403); check that the login for %s may pull the image", host), false
	case http.StatusNotFound:
		return "not found in the registry (HTTP 404); check the image name and tag", false
	case http.StatusTooManyRequests:
		return fmt.Sprintf("the registry's rate limit was exceeded (HTTP 429); wait, "+
			"or raise the limit with `beckon registry login %s`", host), true
	}
	return image.DescribeError(err), response.StatusCode >= 500 || response.StatusCode == http.StatusRequestTimeout
}

// A responseMonitor is an [http.RoundTripper] that resets the stall timer and records
// the Retry-After header whenever the source registry responds.
type responseMonitor struct {
	next       http.RoundTripper
	stall      *time.Timer  // cancels the attempt after stallTimeout
	retryAfter atomic.Int64 // Retry-After of the latest response, as a time.Duration
}

func (m *responseMonitor) wrap(next http.RoundTripper) http.RoundTripper {
	m.next = next
	return m
}

// RoundTrip implements [http.RoundTripper].
func (m *responseMonitor) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := m.next.RoundTrip(r)
	if err == nil {
		m.stall.Reset(stallTimeout)
		seconds, _ := strconv.ParseInt(res.Header.Get("Retry-After"), 10, 32) // a date is ignored
		m.retryAfter.Store(seconds * int64(time.Second))
	}
	return res, err
}
