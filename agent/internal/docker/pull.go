package docker

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/distribution/reference"
	"github.com/moby/moby/api/pkg/authconfig"
	"github.com/moby/moby/api/types/registry"
	"github.com/moby/moby/client"
)

// pull downloads image from its registry. It fails after two minutes without
// progress or one hour in total.
func (d *Driver) pull(ctx context.Context, ref reference.Named, req ImageRequest) error {
	options, err := pullOptions(ref, req)
	if err != nil {
		return err
	}
	image := reference.FamiliarString(ref)
	return d.call(ctx, streamTimeout, func(ctx context.Context, engine *client.Client) error {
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
			WrongPlatform,
			"image %s is not available for this platform: use another image or set platform",
			[]string{"no matching manifest", "no match for platform", "no image found in"},
		},
		{
			RegistryBusy,
			"registry for image %s is temporarily unavailable: try again later",
			[]string{
				"toomanyrequests", "too many requests", "rate limit", "http status: 5",
				": 500 ", ": 502 ", ": 503 ", ": 504 ",
			},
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
