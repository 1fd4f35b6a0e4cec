package docker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/retry"
	"github.com/distribution/reference"
	"github.com/moby/moby/api/pkg/authconfig"
	"github.com/moby/moby/api/types/registry"
	"github.com/moby/moby/client"
)

// A failed pull is retried after defaultPullRetryDelay, and then after four times that
// delay. The engine does not pass on a registry's Retry-After header.
const (
	maxPullAttempts       = 3
	defaultPullRetryDelay = time.Second
)

// pull downloads an image from its registry. It retries if the registry is busy or
// the connection is interrupted.
func (d *Driver) pull(ctx context.Context, ref reference.Named, req ImageRequest) error {
	options, err := pullOptions(ref, req)
	if err != nil {
		return err
	}
	image := reference.FamiliarString(ref)
	for attempt, delay := 1, d.retryDelay; ; attempt, delay = attempt+1, 4*delay {
		err := d.pullOnce(ctx, image, options)
		if !isTransientPullError(err) || attempt == maxPullAttempts {
			return err
		}
		if retry.Sleep(ctx, delay); ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
	}
}

// isTransientPullError reports whether a pull may succeed if it is repeated at
// once. That excludes a registry that cannot be reached at all, so that an offline
// node falls back to its cached image without delay.
func isTransientPullError(err error) bool {
	return errors.Is(err, RegistryBusy) || errors.Is(err, RegistryUnreachable) &&
		(strings.Contains(err.Error(), "connection reset") || strings.Contains(err.Error(), "EOF"))
}

// pullOnce makes one attempt to pull an image. It fails if the pull makes no
// progress for d.stallTimeout.
func (d *Driver) pullOnce(ctx context.Context, image string, options client.ImagePullOptions) error {
	return d.call(ctx, transferTimeout, func(ctx context.Context, engine *client.Client) error {
		pullCtx, stop := context.WithCancel(ctx)
		defer stop()
		stallTimer := time.AfterFunc(d.stallTimeout, stop)
		defer stallTimer.Stop()
		err := streamPull(pullCtx, engine, image, options, func() { stallTimer.Reset(d.stallTimeout) })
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

// pullOptions selects the platform and the credential for ref's registry.
func pullOptions(ref reference.Named, req ImageRequest) (options client.ImagePullOptions, err error) {
	if platform := parsePlatform(req.Platform); platform != nil {
		options.Platforms = append(options.Platforms, *platform)
	}
	for _, c := range req.Credentials {
		if !strings.EqualFold(c.Host, reference.Domain(ref)) {
			continue
		}
		auth := registry.AuthConfig{Username: c.Username, Password: c.Password, ServerAddress: c.Host}
		if c.Host == "docker.io" {
			auth.ServerAddress = "https://index.docker.io/v1/"
		}
		options.RegistryAuth, err = authconfig.Encode(auth)
	}
	return options, err
}

// streamPull pulls an image and calls progress whenever a layer advances. With
// the containerd store, the engine repeats its last message while stalled.
func streamPull(
	ctx context.Context, engine *client.Client, image string, options client.ImagePullOptions, progress func(),
) error {
	stream, err := engine.ImagePull(ctx, image, options)
	if err != nil {
		return err
	}
	layers := map[string]string{}
	for message, err := range stream.JSONMessages(ctx) {
		if err != nil {
			return err
		}
		if message.Error != nil {
			return message.Error
		}
		state := fmt.Sprint(message.Status, message.Progress)
		if layers[message.ID] != state || message.Status == "Extracting" {
			layers[message.ID] = state
			progress()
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
			DiskFull,
			"not enough disk space on this node for image %s: free some space",
			[]string{"no space left on device", "disk quota exceeded"},
		},
		{
			ImageCorrupt,
			"image %s does not match its digest: it is corrupt in the registry, or a proxy modified it",
			[]string{
				"verification failed", "unexpected commit digest", "digest did not match", "does not match digest",
			},
		},
		{
			RegistryUntrusted,
			"the registry for image %s has an untrusted certificate or uses plain HTTP: " +
				"add its CA to the engine, or configure it as an insecure registry",
			[]string{"x509", "http response to https client"},
		},
		{
			WrongPlatform,
			"image %s is not available for this platform: use another image or set platform",
			[]string{"no matching manifest", "no match for platform", "no image found in"},
		},
		{
			RegistryBusy,
			"the registry's rate limit for image %s was reached: try again later, or run 'beckon registry login'",
			[]string{"toomanyrequests", "too many requests", "rate limit"},
		},
		{
			RegistryBusy,
			"registry for image %s is temporarily unavailable: try again later",
			[]string{"http status: 5", ": 500 ", ": 502 ", ": 503 ", ": 504 "},
		},
		{
			ImageDenied,
			"access to image %s was denied or the repository does not exist: " +
				"check the name, or run 'beckon registry login'",
			[]string{"unauthorized", "denied", "authentication required", "no basic auth", "forbidden"},
		},
		{
			ImageUnknown,
			"image %s not found in the registry: check the name and tag",
			[]string{"manifest unknown", "name unknown", "not found"},
		},
		{
			RegistryUnreachable,
			"cannot reach the registry for image %s: check the name, network and proxy",
			[]string{
				"no such host", "connection refused", "connection reset",
				"timeout", "timed out", "no route to host", "unreachable",
				"server misbehaving", "tls:", "eof",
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
