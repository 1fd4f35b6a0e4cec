package image

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/distribution/reference"
	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/beckon-fleet/beckon/api"
)

// registryTimeout limits how long an operator's request waits for registries.
const registryTimeout = 5 * time.Second

var errPlainHTTP = errors.New("the registry does not use HTTPS")

// httpsOnly refuses plain HTTP, which would expose credentials and let an
// attacker choose the digest that every node runs. As a transport, it also
// covers redirects and token requests.
type httpsOnly struct {
	next          http.RoundTripper
	allowLoopback bool
}

// RoundTrip implements [http.RoundTripper].
func (t httpsOnly) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Scheme == "https" || t.allowLoopback && isLoopback(r.URL.Host) {
		return t.next.RoundTrip(r)
	}
	if r.Body != nil {
		r.Body.Close()
	}
	return nil, errPlainHTTP
}

// connect returns a transport that authenticates to the registry at c.Host, or
// is anonymous if c has no password. The credential goes only to that registry
// and to the token service that it names.
func connect(
	ctx context.Context, base http.RoundTripper, c api.RegistryCredential, scopes ...string,
) (name.Registry, http.RoundTripper, error) {
	var options []name.Option
	if isLoopback(c.Host) {
		options = append(options, name.Insecure)
	}
	registry, err := name.NewRegistry(c.Host, options...)
	if err != nil {
		return registry, nil, err
	}
	authenticator := authn.Anonymous
	if c.Password != "" {
		authenticator = &authn.Basic{Username: c.Username, Password: c.Password}
	}
	base = httpsOnly{next: base, allowLoopback: isLoopback(c.Host)}
	t, err := transport.NewWithContext(ctx, registry, authenticator, base, scopes)
	return registry, t, err
}

// Connect logs in to the registry of an image with the stored credential, if any. It
// returns the image's repository and a transport that is authorized to pull from it.
// wrap is applied to the underlying transport. It returns [api.InvalidState] if the
// server must not contact the registry. Pass other errors to [DescribeError] before
// showing them.
func (s *Service) Connect(
	ctx context.Context, image reference.Named, wrap func(http.RoundTripper) http.RoundTripper,
) (name.Repository, http.RoundTripper, error) {
	host, path := reference.Domain(image), reference.Path(image)
	if s.transport == nil {
		return name.Repository{}, nil, api.Errorf(api.InvalidState,
			"the server runs with --no-resolve-images and does not contact registries")
	}
	if !s.mayContact(host) {
		return name.Repository{}, nil, api.Errorf(api.InvalidState,
			"%s is local to each node, so the server does not contact it", host)
	}
	credential, err := s.loadCredential(ctx, host)
	if err != nil {
		return name.Repository{}, nil, err
	}
	registry, t, err := connect(ctx, wrap(s.transport), credential, "repository:"+path+":pull")
	return registry.Repo(path), t, err
}

// fetchDigest returns the digest of a tag in the registry at c.Host.
func fetchDigest(
	ctx context.Context, base http.RoundTripper, c api.RegistryCredential, repository, tag string,
) (string, error) {
	registry, t, err := connect(ctx, base, c, "repository:"+repository+":pull")
	if err != nil {
		return "", err
	}
	ref := registry.Repo(repository).Tag(tag)
	options := []remote.Option{remote.WithContext(ctx), remote.WithTransport(t)}
	// HEAD does not count toward Docker Hub's rate limit, but some registries
	// reject it or omit the digest.
	head, err := remote.Head(ref, options...)
	if err == nil {
		return head.Digest.String(), nil
	}
	if status := statusOf(err); status != 0 && status != http.StatusMethodNotAllowed {
		return "", err
	}
	manifest, err := remote.Get(ref, options...)
	if err != nil {
		return "", err
	}
	return manifest.Digest.String(), nil
}

// checkCredential logs in to a registry in the same way as docker login.
func checkCredential(ctx context.Context, base http.RoundTripper, c api.RegistryCredential) error {
	ctx, cancel := context.WithTimeout(ctx, registryTimeout)
	defer cancel()
	registry, t, err := connect(ctx, base, c)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+registry.Name()+"/v2/", nil)
	if err != nil {
		return err
	}
	res, err := (&http.Client{Transport: t}).Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return &transport.Error{StatusCode: res.StatusCode}
	}
	return nil
}

// statusOf returns the HTTP status that caused err, or 0.
func statusOf(err error) int {
	if e, ok := errors.AsType[*transport.Error](err); ok {
		return e.StatusCode
	}
	return 0
}

func isDenied(err error) bool {
	return statusOf(err) == http.StatusUnauthorized || statusOf(err) == http.StatusForbidden
}

// DescribeError explains a failed registry request without quoting err, which may
// contain the response body. An image name can point at any host that the server can
// reach, so quoting err would let a user read responses from internal hosts (SSRF).
func DescribeError(err error) string {
	switch status := statusOf(err); {
	case isDenied(err):
		return "access denied (check the name, or run `beckon registry login`)"
	case status == http.StatusNotFound:
		return "not found in the registry"
	case status != 0:
		return fmt.Sprintf("the registry returned HTTP status %d", status)
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Sprintf("the registry did not respond within %s", registryTimeout)
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "the registry's certificate is not trusted"
	case errors.As(err, new(*net.DNSError)):
		return "DNS lookup failed"
	case errors.As(err, new(*net.OpError)):
		return "the registry is unreachable"
	case errors.Is(err, errPlainHTTP), errors.Is(err, http.ErrSchemeMismatch):
		return errPlainHTTP.Error()
	}
	return "no valid response from the registry"
}
