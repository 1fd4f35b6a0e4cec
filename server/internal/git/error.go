package git

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"

	"github.com/go-git/go-git/v5/plumbing/transport"
	"golang.org/x/crypto/ssh"

	"github.com/beckon-fleet/beckon/api"
)

// notFoundPattern matches how git and the common hosts report a missing repository
// over SSH.
var notFoundPattern = regexp.MustCompile(
	`(?i)not found|not be found|not exist|cannot find|not appear to be a git repository`)

// explainFetchError converts an error from a git host into an API error for the
// operator. It does not wrap or quote err, because err can contain a response from
// the host that echoes the credential.
func explainFetchError(err error, l location, c credential) error {
	if _, ok := errors.AsType[*api.Error](err); ok {
		return err
	}
	reason := describeRefusal(err, l, c)
	if reason == "" {
		reason = describeFailure(err, l)
	}
	return api.Errorf(api.Invalid, "cannot fetch %s: %s", l, reason)
}

// describeRefusal explains why a host refused a request. It returns "" for other
// errors.
func describeRefusal(err error, l location, c credential) string {
	status, _ := errors.AsType[statusError](err)
	remote, isRemote := errors.AsType[remoteError](err)
	negotiation, _ := errors.AsType[*ssh.AlgorithmNegotiationError](err)
	switch {
	case errors.Is(err, errNoSSHKey):
		return "SSH requires a key; " + c.remedy(l)
	case errors.Is(err, errUnknownHostKey), negotiation != nil && negotiation.What == "host key":
		return fmt.Sprintf("the host key does not match the recorded keys, so the connection may be intercepted; "+
			"if the host has changed its key, verify the new key and run `beckon git login %s --known-hosts FILE`", c.URL)
	case strings.Contains(err.Error(), "ssh: unable to authenticate"):
		return fmt.Sprintf("authentication failed as user %s; add the public key that `beckon git list` shows for %s "+
			"to the repository as a deploy key", cmp.Or(l.user, c.Username), c.URL)
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		if c.secret == "" {
			return "authentication is required, or the repository does not exist; " + c.remedy(l)
		}
		return "authentication failed; " + c.remedy(l)
	case status == http.StatusNotFound, isRemote && notFoundPattern.MatchString(string(remote)):
		return "repository not found; check the URL and, if it is private, " + c.remedy(l)
	case status != 0:
		return fmt.Sprintf("the host or a proxy returned HTTP status %d", status)
	case isRemote:
		return fmt.Sprintf("the host refused the request: %.200q", strings.TrimSpace(string(remote)))
	case errors.Is(err, transport.ErrEmptyRemoteRepository):
		return "the repository is empty; push a commit first"
	}
	return ""
}

// describeFailure explains a network or protocol error.
func describeFailure(err error, l location) string {
	netErr, _ := errors.AsType[net.Error](err)
	opErr, _ := errors.AsType[*net.OpError](err)
	switch {
	case errors.Is(err, errForbiddenAddress):
		return errForbiddenAddress.Error()
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "the host's TLS certificate is not trusted; check its name and expiry, " +
			"or add its CA to the server's trust store"
	case errors.As(err, new(tls.RecordHeaderError)), errors.Is(err, http.ErrSchemeMismatch):
		return "the host does not use TLS on this port; check the URL's scheme and port"
	case opErr != nil && opErr.Op == "proxyconnect":
		return "the proxy is unreachable; check HTTPS_PROXY and HTTP_PROXY on the server"
	case errors.As(err, new(*net.DNSError)):
		return "the server cannot resolve the host name; check the URL"
	case opErr != nil, netErr != nil && netErr.Timeout():
		return l.address() + " is unreachable from the server; " + unreachableRemedy(l)
	case errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.EOF):
		return "the connection closed early; try again"
	case strings.Contains(err.Error(), "http redirect:"):
		return "the host redirected to a location that is not allowed, such as a sign-in page; use the clone URL"
	}
	return "no valid response from a git server; check that this is the clone URL and that no proxy blocks it"
}

// unreachableRemedy tells the operator what to check if the host of l is unreachable.
func unreachableRemedy(l location) string {
	if l.scheme != "ssh" {
		return "check the URL, firewall and proxy settings"
	}
	remedy := "check the URL and firewall (SSH never uses a proxy)"
	if l.port == defaultPort(l.scheme) {
		remedy += "; for another port, use the form ssh://USER@HOST:PORT/PATH"
	}
	return remedy
}

// remedy tells the operator how to give the server access to a repository.
func (c credential) remedy(l location) string {
	switch {
	case c.secret != "":
		return fmt.Sprintf("check that the credential stored for %s is valid and can read the repository", c.URL)
	case c.URL != "":
		return fmt.Sprintf("allow this app to use the credential for %s with `beckon git login --app`", c.URL)
	}
	return fmt.Sprintf("store a credential with `beckon git login %s`", l)
}

func tooLargeError(l location, format string, args ...any) error {
	return api.Errorf(api.Invalid, "%s is too large: %s; deploy from a local directory or push an image instead",
		l, fmt.Sprintf(format, args...))
}
