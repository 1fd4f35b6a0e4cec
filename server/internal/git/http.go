package git

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/go-git/go-git/v5/plumbing/transport"
	githttp "github.com/go-git/go-git/v5/plumbing/transport/http"
)

// openHTTP starts a session over smart HTTP. The library follows redirects only
// for the first request, never from https to http, and drops the credential when
// the origin changes.
func openHTTP(base http.RoundTripper, l location, c credential, maxBytes int64) (session, error) {
	var auth transport.AuthMethod
	if c.secret != "" {
		auth = &githttp.BasicAuth{Username: c.Username, Password: c.secret}
	}
	endpoint := &transport.Endpoint{
		Protocol: l.scheme, Host: strings.TrimSuffix(l.address(), fmt.Sprint(":", l.port)), Port: l.port,
		Path: (&url.URL{Path: l.path}).EscapedPath(),
	}
	client := githttp.NewClient(&http.Client{Transport: guardedTransport{next: base, maxBytes: maxBytes}})
	return client.NewUploadPackSession(endpoint, auth)
}

// statusError is an HTTP error status. It omits the response body, because a repository
// URL can point to any server on the network, and users must not be able to read that
// server's responses through error messages (server-side request forgery).
type statusError int

func (e statusError) Error() string { return fmt.Sprint("HTTP status ", int(e)) }

// guardedTransport checks the host of each request, which the dialer does not see
// if there is a proxy, and limits what is read of the response.
type guardedTransport struct {
	next     http.RoundTripper
	maxBytes int64
}

// RoundTrip implements [http.RoundTripper].
func (t guardedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := checkHost(strings.ToLower(r.URL.Hostname())); err != nil {
		return nil, err
	}
	res, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	limit := t.maxBytes
	switch {
	case res.StatusCode >= http.StatusBadRequest:
		res.Body.Close()
		return nil, statusError(res.StatusCode)
	case res.StatusCode != http.StatusOK:
		limit = 0
	case r.Method == http.MethodGet:
		limit = maxAdvertisementBytes
	}
	res.Body = readCloser{io.LimitReader(res.Body, limit), res.Body}
	return res, nil
}

type readCloser struct {
	io.Reader
	io.Closer
}
