package docker

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"syscall"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"
)

// Reason classifies an [Error]. Test for one with errors.Is.
type Reason string

// Failure reasons.
const (
	Absent       Reason = "absent"       // cannot connect to the engine
	Forbidden    Reason = "forbidden"    // no permission to use the engine
	Unresponsive Reason = "unresponsive" // the engine timed out or closed the connection
	TooOld       Reason = "too_old"      // the engine's API version is unsupported

	NotFound  Reason = "not_found"   // there is no such container, image, network or volume
	NameInUse Reason = "name_in_use" // a resource with another owner has the name
	Conflict  Reason = "conflict"    // the resource is in use or has other settings
	PortInUse Reason = "port_in_use" // the host port is already bound

	Unsupported     Reason = "unsupported"      // the engine lacks a feature that the spec needs
	WrongPlatform   Reason = "wrong_platform"   // the image is for another OS or architecture
	LogsUnavailable Reason = "logs_unavailable" // the log driver does not support reading

	ImageUnknown        Reason = "image_unknown"        // the image is neither cached nor in the registry
	ImageDenied         Reason = "image_denied"         // login required, or the repository does not exist
	RegistryBusy        Reason = "registry_busy"        // rate limit or server error
	RegistryUnreachable Reason = "registry_unreachable" // network failure
	RegistryUntrusted   Reason = "registry_untrusted"   // invalid certificate, or plain HTTP
	ImageCorrupt        Reason = "image_corrupt"        // content does not match its digest
	DiskFull            Reason = "disk_full"            // no space for the image

	Refused Reason = "refused" // any other error; see Error.Detail
)

// Error implements error so that a Reason can be passed to errors.Is.
func (r Reason) Error() string { return string(r) }

// Error is a failure reason with a user-facing message. It does not wrap the
// cause, so that Docker client error types stay inside this package.
type Error struct {
	Reason Reason
	Detail string
}

// Error returns e.Detail.
func (e *Error) Error() string { return e.Detail }

// Is reports whether target is e.Reason or its equivalent in package workload.
func (e *Error) Is(target error) bool {
	switch target {
	case workload.ErrUnavailable:
		return e.Reason == Absent || e.Reason == Forbidden || e.Reason == Unresponsive || e.Reason == TooOld
	case workload.ErrNotFound:
		return e.Reason == NotFound
	case workload.ErrPortInUse:
		return e.Reason == PortInUse
	}
	return target == e.Reason
}

func errorf(reason Reason, format string, args ...any) error {
	return &Error{reason, fmt.Sprintf(format, args...)}
}

// ignore returns nil if err has one of the reasons, and err otherwise.
func ignore(err error, reasons ...Reason) error {
	if e, ok := errors.AsType[*Error](err); ok && slices.Contains(reasons, e.Reason) {
		return nil
	}
	return err
}

// translateError converts a Docker client error to an *Error. If ctx is done,
// it wraps ctx.Err() instead.
func (d *Driver) translateError(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if driverErr, ok := errors.AsType[*Error](err); ok {
		return driverErr
	}
	const notResponding = "the Docker engine at %s is not responding: check its logs or restart it"
	if ctxErr := ctx.Err(); errors.Is(ctxErr, context.DeadlineExceeded) {
		return fmt.Errorf(notResponding+" (%w)", d.host, ctxErr)
	} else if ctxErr != nil {
		return fmt.Errorf("request to the Docker engine at %s: %w", d.host, ctxErr)
	}
	text := engineMessage(err)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return errorf(Unresponsive, notResponding, d.host)
	case client.IsErrConnectionFailed(err):
		return &Error{Unresponsive, fmt.Sprintf(
			"lost connection to the Docker engine at %s: check its logs (%s)", d.host, text)}
	case errdefs.IsNotFound(err):
		return &Error{NotFound, text}
	case strings.Contains(text, "is already in use by"):
		return &Error{NameInUse, text}
	case isPortInUse(text):
		return &Error{PortInUse, text}
	case errdefs.IsConflict(err):
		return &Error{Conflict, "Docker error: " + text}
	case strings.Contains(text, "logging driver does not support reading"):
		return &Error{LogsUnavailable, "logs are unavailable: the container's log driver does not support reading"}
	}
	return &Error{Refused, "Docker error: " + text}
}

// dialError converts a connection failure to an *Error that suggests a fix.
func (d *Driver) dialError(err error) *Error {
	switch {
	case errors.Is(err, fs.ErrPermission):
		return &Error{Forbidden, fmt.Sprintf("permission denied for the Docker engine at %s: "+
			"run the agent as root or add its user to the socket's group", d.host)}
	case errors.Is(err, fs.ErrNotExist):
		return &Error{Absent, fmt.Sprintf(
			"no Docker engine at %s: install Docker and start it, or set DOCKER_HOST", d.host)}
	case errors.Is(err, syscall.ECONNREFUSED):
		return &Error{Absent, fmt.Sprintf(
			"the Docker engine at %s is not running: start it", d.host)}
	}
	return &Error{Absent, fmt.Sprintf(
		"cannot reach the Docker engine at %s: check DOCKER_HOST and the network (%v)", d.host, err)}
}

// engineMessage returns the engine's error message as one truncated line.
func engineMessage(err error) string {
	text := strings.TrimPrefix(err.Error(), "Error response from daemon: ")
	text = strings.Join(strings.Fields(text), " ")
	if len(text) > 600 {
		text = strings.ToValidUTF8(text[:600], "") + "…"
	}
	return text
}

// isPortInUse matches the port conflict messages of different Docker versions.
func isPortInUse(text string) bool {
	patterns := []string{"port is already allocated", "address already in use", "failed to bind host port"}
	for _, pattern := range patterns {
		if strings.Contains(text, pattern) {
			return true
		}
	}
	return false
}
