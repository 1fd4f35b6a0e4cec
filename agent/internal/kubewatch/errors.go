package kubewatch

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/beckon-fleet/beckon/api"
)

var errNoResponse = errors.New("the Kubernetes API did not respond")

// A requestError is a failed list or watch. Its message never includes text from
// the response, because client-go's decoding errors quote entire objects.
type requestError struct {
	verb, resource string
	cause          error
}

func (e *requestError) Unwrap() error { return e.cause }

func (e *requestError) Error() string {
	return fmt.Sprintf("cannot %s %s: %s", e.verb, e.resource, describe(e.cause))
}

func describe(err error) string {
	const invalidResponse = "the response of the Kubernetes API was invalid or incomplete"
	if errors.Is(err, errNoResponse) || errors.Is(err, context.DeadlineExceeded) {
		return errNoResponse.Error()
	}
	if urlErr, ok := errors.AsType[*url.Error](err); ok {
		return "the Kubernetes API is unreachable: " + api.Truncate(urlErr.Err.Error(), 256)
	}
	statusErr, ok := errors.AsType[*apierrors.StatusError](err)
	if !ok || apierrors.HasStatusCause(err, "ClientWatchDecoding") {
		return invalidResponse
	}
	code := int(statusErr.ErrStatus.Code)
	text := fmt.Sprintf("HTTP %d %s", code, http.StatusText(code))
	switch code {
	case http.StatusUnauthorized:
		text += " (the service account token was rejected)"
	case http.StatusForbidden:
		text += " (check the RBAC rules of the agent's service account)"
	case http.StatusNotFound:
		text += " (the cluster does not serve this resource)"
	}
	return text
}

// isRefused reports whether the API server denies access to a kind or does not serve it.
func isRefused(err error) bool { return apierrors.IsForbidden(err) || apierrors.IsNotFound(err) }

// errorEvent converts err to a watch event. It retains the status code and
// reason, from which the reflector decides how to retry.
func errorEvent(err error) watch.Event {
	status := &metav1.Status{Status: metav1.StatusFailure, Message: err.Error()}
	if statusErr, ok := errors.AsType[*apierrors.StatusError](err); ok {
		status.Code, status.Reason = statusErr.ErrStatus.Code, statusErr.ErrStatus.Reason
	}
	return watch.Event{Type: watch.Error, Object: status}
}
