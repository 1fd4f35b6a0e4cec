package cmdline

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"syscall"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/client"
)

// Exit codes for errors that do not come from the API. API errors map to exit
// codes through [api.Code]. The full list is in helpTemplate.
const (
	exitOK          = 0
	exitFailed      = 1
	exitUsage       = 2
	exitUnreachable = 6
	exitTimedOut    = 8
	exitInterrupted = 130
)

// Error is an error with a process exit code. With JSON output, it is printed
// to stderr in its JSON encoding.
type Error struct {
	Exit   int    `json:"-"`
	Code   string `json:"code"` // machine-readable identifier
	Detail string `json:"detail"`
	Hint   string `json:"hint,omitempty"` // suggested remedy

	cause   error
	problem *api.Error
}

// Error returns the detail message.
func (e *Error) Error() string { return e.Detail }

// Unwrap returns the underlying error, if any.
func (e *Error) Unwrap() error { return e.cause }

// Usagef returns an error for an invalid command line (exit code 2).
func Usagef(format string, args ...any) *Error {
	return &Error{Exit: exitUsage, Code: "usage", Detail: fmt.Sprintf(format, args...)}
}

// Failedf returns an error for an operation that ran and failed (exit code 1).
func Failedf(format string, args ...any) *Error {
	return &Error{Exit: exitFailed, Code: "failed", Detail: fmt.Sprintf(format, args...)}
}

// TimedOutf returns an error for an operation that was still in progress when
// the command stopped waiting (exit code 8).
func TimedOutf(format string, args ...any) *Error {
	return &Error{Exit: exitTimedOut, Code: "timed_out", Detail: fmt.Sprintf(format, args...)}
}

// WithHint attaches a suggested remedy to err, which is printed unless err
// already has one. It returns nil if err is nil.
func WithHint(err error, hint string) error {
	if err == nil {
		return nil
	}
	return &hintError{err, hint}
}

type hintError struct {
	error
	hint string
}

func (h *hintError) Unwrap() error { return h.error }

// Unreachable wraps a network error or a [client.IntermediaryError] with a
// troubleshooting hint (exit code 6).
func Unreachable(err error) *Error {
	detail := err.Error()
	if u, ok := errors.AsType[*url.Error](err); ok {
		detail = fmt.Sprintf("cannot reach %s: %v", origin(u.URL), u.Err)
	}
	return &Error{Exit: exitUnreachable, Code: "unreachable", Detail: detail, Hint: networkHint(err), cause: err}
}

func origin(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return address
	}
	return u.Scheme + "://" + u.Host
}

// networkHint returns troubleshooting advice for a network error.
func networkHint(err error) string {
	if proxyErr, ok := errors.AsType[*client.IntermediaryError](err); ok {
		return intermediaryHint(proxyErr)
	}
	if _, ok := errors.AsType[*client.PinError](err); ok {
		return "" // the message already includes a remedy
	}
	_, unresolved := errors.AsType[*net.DNSError](err)
	netErr, _ := errors.AsType[net.Error](err)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return "check that the server is running and listening on this address"
	case unresolved:
		return "check the host name and this machine's DNS settings"
	case isCertificateError(err):
		return "the server certificate is not trusted; set BECKON_CA_SHA256 to the fleet CA fingerprint, " +
			"or pass it to `beckon login --ca-sha256`"
	case errors.Is(err, http.ErrSchemeMismatch):
		return "the server does not use TLS; use http:// instead of https://"
	case netErr != nil && netErr.Timeout():
		return "the connection timed out; check the address and firewall rules"
	}
	return "check the address and that the server is running"
}

func intermediaryHint(proxyErr *client.IntermediaryError) string {
	if proxyErr.Status == http.StatusBadRequest &&
		strings.Contains(proxyErr.BodyPrefix, "HTTP request to an HTTPS server") {
		return "the server requires TLS; use https:// instead of http://"
	}
	return "check the address, port and proxy settings (HTTPS_PROXY, NO_PROXY)"
}

func isCertificateError(err error) bool {
	_, unknownCA := errors.AsType[x509.UnknownAuthorityError](err)
	_, wrongHost := errors.AsType[x509.HostnameError](err)
	_, invalid := errors.AsType[x509.CertificateInvalidError](err)
	return unknownCA || wrongHost || invalid
}

// asError converts any error to an [Error], including a hint added by
// [WithHint].
func asError(ctx context.Context, err error) *Error {
	exitErr := *classify(ctx, err)
	if h, ok := errors.AsType[*hintError](err); ok && exitErr.Hint == "" {
		exitErr.Hint = h.hint
	}
	return &exitErr
}

func classify(ctx context.Context, err error) *Error {
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		return &Error{Exit: exitInterrupted, Code: "interrupted", Detail: "interrupted", cause: err}
	}
	if exitErr, ok := errors.AsType[*Error](err); ok {
		return exitErr
	}
	if e, ok := errors.AsType[*api.Error](err); ok {
		return &Error{
			Exit:    e.Code.ExitCode(),
			Code:    string(e.Code),
			Detail:  e.Detail,
			Hint:    apiErrorHint(e.Code),
			cause:   err,
			problem: e,
		}
	}
	if isNetworkError(err) {
		return Unreachable(err)
	}
	return &Error{Exit: exitFailed, Code: "failed", Detail: err.Error(), cause: err}
}

// isNetworkError checks concrete types because file system errors also satisfy
// the net.Error interface.
func isNetworkError(err error) bool {
	_, isProxyErr := errors.AsType[*client.IntermediaryError](err)
	_, isPinErr := errors.AsType[*client.PinError](err)
	_, isURLErr := errors.AsType[*url.Error](err)
	_, isOpErr := errors.AsType[*net.OpError](err)
	_, isDNSErr := errors.AsType[*net.DNSError](err)
	return isProxyErr || isPinErr || isURLErr || isOpErr || isDNSErr
}

func apiErrorHint(c api.Code) string {
	switch c {
	case api.OperatorTokenMissing, api.OperatorTokenInvalid:
		return "run `beckon server token --data DIR` on the server host to create a token, " +
			"then run `beckon login` or set BECKON_TOKEN"
	}
	return ""
}

// print writes the message and hint as text or as one JSON object. For an API
// error, the JSON object is the server's problem document.
func (e *Error) print(w io.Writer, binary string, asJSON bool) {
	if asJSON {
		var document any = e
		if e.problem != nil {
			document = e.problem
		}
		_ = writeJSON(w, document, "") // there is nowhere to report a failure
		return
	}
	fmt.Fprintf(w, "%s: %s\n", binary, Printable(e.Detail))
	if e.Hint != "" {
		fmt.Fprintf(w, "hint: %s\n", Printable(e.Hint))
	}
}
