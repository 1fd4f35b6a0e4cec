package docker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/distribution/reference"
	"github.com/moby/moby/client"
)

// HasImage reports whether an image, given by name or ID, exists locally.
func (d *Driver) HasImage(ctx context.Context, image string) (bool, error) {
	if _, err := reference.ParseAnyReference(image); err != nil {
		return false, &Error{Refused, fmt.Sprintf("invalid image reference %q (example: registry/name:tag)", image)}
	}
	err := d.call(ctx, requestTimeout, func(ctx context.Context, engine *client.Client) error {
		_, err := engine.ImageInspect(ctx, image)
		return err
	})
	if errors.Is(err, NotFound) {
		return false, nil
	}
	return err == nil, err
}

// Pull downloads image from its registry. It fails after two minutes without
// progress or one hour in total.
func (d *Driver) Pull(ctx context.Context, image string) error {
	return d.call(ctx, streamTimeout, func(ctx context.Context, engine *client.Client) error {
		pullCtx, stop := context.WithCancel(ctx)
		defer stop()
		stallTimer := time.AfterFunc(d.stallTimeout, stop)
		defer stallTimer.Stop()
		err := pull(pullCtx, engine, image, func() { stallTimer.Reset(d.stallTimeout) })
		switch {
		case err == nil || ctx.Err() != nil:
			return err
		case pullCtx.Err() != nil:
			return &Error{RegistryUnreachable, fmt.Sprintf(
				"pull of image %s made no progress for %s: check this node's network", image, d.stallTimeout)}
		case client.IsErrConnectionFailed(err):
			return err
		}
		return registryError(image, engineMessage(err))
	})
}

func pull(ctx context.Context, engine *client.Client, image string, progress func()) error {
	stream, err := engine.ImagePull(ctx, image, client.ImagePullOptions{})
	if err != nil {
		return err
	}
	for message, err := range stream.JSONMessages(ctx) {
		progress()
		if err != nil {
			return err
		}
		if message.Error != nil {
			return message.Error
		}
	}
	return nil
}

// registryError classifies a pull error by its text. Docker has no error codes
// that distinguish a missing tag from an authentication or network failure.
func registryError(image, text string) *Error {
	lower := strings.ToLower(text)
	for _, rule := range []struct {
		reason   Reason
		format   string
		patterns []string
	}{
		{
			RegistryBusy,
			"registry for image %s is temporarily unavailable: try again later",
			[]string{"toomanyrequests", "too many requests", "rate limit", "http status: 5"},
		},
		{
			ImageDenied,
			"access to image %s was denied or the repository does not exist: check the name and permissions",
			[]string{"unauthorized", "denied", "authentication required", "no basic auth", "forbidden"},
		},
		{
			ImageUnknown,
			"image %s not found in the registry: check the name and tag",
			[]string{"manifest unknown", "name unknown", "not found"},
		},
		{
			RegistryUnreachable,
			"cannot reach the registry for image %s: check the name, network, proxy and certificate",
			[]string{
				"no such host", "connection refused", "connection reset",
				"timeout", "timed out", "no route to host", "unreachable",
				"server misbehaving", "x509", "tls:", "http response to https client", "eof",
			},
		},
	} {
		for _, pattern := range rule.patterns {
			if strings.Contains(lower, pattern) {
				return &Error{rule.reason, fmt.Sprintf(rule.format, image) + " (Docker: " + text + ")"}
			}
		}
	}
	return &Error{Refused, fmt.Sprintf("failed to pull image %s (Docker: %s)", image, text)}
}
