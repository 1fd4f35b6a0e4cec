package docker

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/beckon-fleet/beckon/agent/internal/registry"
	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/distribution/reference"
	"github.com/moby/moby/api/pkg/authconfig"
	"github.com/moby/moby/api/types/image"
	registrytypes "github.com/moby/moby/api/types/registry"
	"github.com/moby/moby/client"
)

// CheckRegistrySupport returns [Unsupported] if the engine is known to be unable to
// use the built-in registry.
func (d *Driver) CheckRegistrySupport(ctx context.Context) error {
	f, err := d.detectFeatures(ctx)
	if err == nil && f.desktop {
		return errorf(Unsupported, "Docker Desktop is not supported on a node: its engine runs in a virtual "+
			"machine that cannot reach the agent's registry endpoint; install Docker Engine instead")
	}
	return err
}

// ensureInternalImage implements [Driver.EnsureImage] for the built-in registry.
// The pull policy "always" has no effect, because a digest cannot change.
func (d *Driver) ensureInternalImage(
	ctx context.Context, f features, req ImageRequest, ref, source reference.Named,
) (Image, error) {
	digested, ok := source.(reference.Digested)
	if !ok {
		return Image{}, errorf(Refused, "the server did not resolve image %s to a digest: "+
			"deploy the app with 'beckon deploy'", req.Reference)
	}
	digest := digested.Digest().String()
	tag := d.namespace.internalTag(ref, digest, req.Platform)
	img, err := d.findImage(ctx, tag)
	if err != nil {
		return Image{}, err
	}
	result := Image{Pulled: img == nil}
	if img == nil {
		if err := d.PullAs(ctx, source.String(), req.Platform, tag, io.Discard); err != nil {
			return Image{}, err
		}
		if img, err = d.findImage(ctx, tag); img == nil {
			return Image{}, cmp.Or(err, errorf(Refused, "pull of image %s did not complete: try again", req.Reference))
		}
	}
	result.ID, result.Digest = img.ID, digest
	if isIndex(img) && req.Platform != "" { // see EnsureImage
		return result, nil
	}
	return result, checkPlatform(f, req, img)
}

// PullAs pulls an image from the built-in registry and tags it as tag. The temporary
// tag used for the pull is removed. The image has the form
// beckon.internal/REPOSITORY@sha256:HEX. An empty platform selects the node's platform.
// progress receives lines of text.
func (d *Driver) PullAs(ctx context.Context, image, platform, tag string, progress io.Writer) error {
	_, digest, _ := strings.Cut(image, "@")
	if !api.IsInternalImage(image) || !api.ValidDigest(digest) {
		return errorf(Refused, "invalid image %q (example: %s/shop@sha256:HEX)", image, api.RegistryHost)
	}
	t, err := d.newTransfer(ctx)
	if err != nil {
		return err
	}
	defer t.close(ctx)
	req := registry.PullRequest{Digest: digest, CheckSpace: t.features.checkSpace, Progress: progress}
	var name string
	err = d.registry.Pull(ctx, req, func(ctx context.Context, e registry.Endpoint) error {
		name = t.name(e)
		return t.run(ctx, e, image, func(ctx context.Context, engine *client.Client, auth string) error {
			return t.pull(ctx, engine, name, platform, auth)
		})
	})
	if err != nil {
		return d.transferError("pull", image, err)
	}
	_, err = request(ctx, d, (*client.Client).ImageTag, client.ImageTagOptions{Source: name, Target: tag})
	return err
}

// Push uploads a local image as the result of a running build task and returns the
// digest of its manifest. An image without a tag is deleted after the push.
// If it is an index, only the manifest for platform (such as linux/amd64) is
// uploaded. progress receives lines of text.
func (d *Driver) Push(ctx context.Context, taskID, image, platform string, progress io.Writer) (string, error) {
	t, err := d.newTransfer(ctx)
	if err != nil {
		return "", err
	}
	defer t.close(ctx)
	req := registry.PushRequest{TaskID: taskID, Platform: platform, Progress: progress}
	digest, err := d.registry.Push(ctx, req, func(ctx context.Context, e registry.Endpoint) error {
		options := client.ImageTagOptions{Source: image, Target: t.name(e)}
		if _, err := request(ctx, d, (*client.Client).ImageTag, options); err != nil {
			return err
		}
		return t.run(ctx, e, image, func(ctx context.Context, engine *client.Client, auth string) error {
			return t.push(ctx, engine, t.name(e), auth)
		})
	})
	if err != nil {
		return "", d.transferError("push", image, err)
	}
	return digest, nil
}

// transferError converts an error from package registry. The verb is pull or push.
func (d *Driver) transferError(verb, image string, err error) error {
	engineErr, fromEngine := errors.AsType[*Error](err)
	switch {
	case errors.Is(err, registry.ErrNotContacted) && (!fromEngine || engineErr.Reason == RegistryUnreachable):
		return errorf(Unsupported, "cannot %s image %s: the Docker engine at %s cannot reach the agent on "+
			"127.0.0.1. Run the engine on the agent's machine and in its network namespace (rootless Docker has "+
			"its own), and allow loopback connections in the firewall", verb, image, d.host)
	case fromEngine:
		return engineErr
	case errors.Is(err, registry.ErrDigestMismatch):
		return errorf(ImageCorrupt, "%s image %s: %v", verb, image, err)
	case verb == "pull" && errors.Is(err, api.NotFound):
		return errorf(ImageUnknown, "image %s is not in the built-in registry, or is not assigned to this node: "+
			"push or build it again, then deploy (%v)", image, err)
	case errors.Is(err, context.Canceled) || errors.Is(err, workload.ErrUnavailable):
		return err
	}
	return errorf(Refused, "%s image %s: %v", verb, image, err)
}

// A transfer is a pull or push through the agent's loopback registry endpoint. The
// engine requires the registry's address in the image name, so each transfer gives
// the image a temporary tag that starts with the endpoint's address.
type transfer struct {
	d        *Driver
	features features
	id       string
}

// newTransfer returns a transfer, which the caller must close.
func (d *Driver) newTransfer(ctx context.Context) (transfer, error) {
	if d.registry == nil {
		return transfer{}, errorf(Unsupported, "images in the built-in registry can be used only by apps")
	}
	f, err := d.detectFeatures(ctx)
	if err != nil {
		return transfer{}, err
	}
	if err := d.CheckRegistrySupport(ctx); err != nil {
		return transfer{}, err
	}
	t := transfer{d: d, features: f, id: strings.ToLower(rand.Text())}
	d.transfers.Store(t.id, true)
	return t, nil
}

// close removes the transfer's temporary tag, along with any tags that a crash or a
// canceled pull has left behind. It proceeds even if ctx is done.
func (t transfer) close(ctx context.Context) {
	t.d.transfers.Delete(t.id)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), connectTimeout)
	defer cancel()
	images, _ := t.d.listImages(ctx) // after a failure, the next transfer tries again
	for _, name := range t.d.staleTransferNames(images) {
		_, _ = requestFor(ctx, t.d, (*client.Client).ImageRemove, name, client.ImageRemoveOptions{})
	}
}

// staleTransferNames returns the tags of transfers that have ended. Removing a tag
// also removes the matching NAME@DIGEST reference. Those references are not returned,
// because removing one directly would make Podman delete the image.
func (d *Driver) staleTransferNames(images []image.Summary) (names []string) {
	for _, img := range images {
		for _, name := range img.RepoTags {
			ref, err := reference.ParseDockerRef(name)
			if err != nil || !d.namespace.isTransferName(name) {
				continue
			}
			_, id, _ := strings.CutLast(ref.Name(), "/")
			if _, active := d.transfers.Load(id); !active {
				names = append(names, name)
			}
		}
	}
	return names
}

// name returns the image's name on an endpoint.
func (t transfer) name(e registry.Endpoint) string {
	return e.Host + t.d.namespace.transferPath() + t.id + ":" + registry.Tag
}

// run calls fn with the endpoint's encoded credential, and classifies fn's error.
// It sets no idle timeout, because the endpoint detects stalled transfers itself.
func (t transfer) run(
	ctx context.Context, e registry.Endpoint, image string,
	fn func(ctx context.Context, engine *client.Client, auth string) error,
) error {
	auth, err := authconfig.Encode(
		registrytypes.AuthConfig{Username: e.Username, Password: e.Password, ServerAddress: e.Host})
	if err != nil {
		return err
	}
	return t.d.call(ctx, transferTimeout, func(ctx context.Context, engine *client.Client) error {
		err := fn(ctx, engine, auth)
		if err == nil || ctx.Err() != nil || client.IsErrConnectionFailed(err) {
			return err
		}
		return registryError(image, engineMessage(err))
	})
}

func (t transfer) pull(ctx context.Context, engine *client.Client, name, platform, auth string) error {
	p := parsePlatform(platform)
	if t.features.podman {
		query := url.Values{"reference": {name}}
		if p != nil {
			query["OS"], query["Arch"], query["Variant"] = []string{p.OS}, []string{p.Architecture}, []string{p.Variant}
		}
		return podmanTransfer(ctx, engine, "/v4.0.0/libpod/images/pull", query, auth)
	}
	options := client.ImagePullOptions{RegistryAuth: auth}
	if p != nil {
		options.Platforms = append(options.Platforms, *p)
	}
	return streamPull(ctx, engine, name, options, func() {})
}

func (t transfer) push(ctx context.Context, engine *client.Client, name, auth string) error {
	if t.features.podman {
		return podmanTransfer(ctx, engine, "/v1.41/images/"+name+"/push", url.Values{}, auth)
	}
	stream, err := engine.ImagePush(ctx, name, client.ImagePushOptions{RegistryAuth: auth})
	if err != nil {
		return err
	}
	defer stream.Close()
	return readTransferResult(stream)
}

// podmanTransfer requests a pull or push with tlsVerify=false, which the Docker
// client cannot send. Unlike Docker, Podman otherwise requires TLS on loopback.
func podmanTransfer(ctx context.Context, engine *client.Client, path string, query url.Values, auth string) error {
	query.Set("tlsVerify", "false")
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://podman"+path+"?"+query.Encode(), nil)
	if err != nil {
		return err
	}
	r.Header.Set(registrytypes.AuthHeader, auth)
	transport := &http.Transport{
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return engine.Dialer()(ctx) },
		DisableKeepAlives: true,
	}
	resp, err := transport.RoundTrip(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10))
		return fmt.Errorf("%s: %s", resp.Status, body)
	}
	return readTransferResult(resp.Body)
}

// readTransferResult reads a stream of progress messages and returns the error that
// it reports, if any.
func readTransferResult(stream io.Reader) error {
	for decoder := json.NewDecoder(stream); ; {
		var message struct {
			Error       string
			ErrorDetail struct{ Message string }
		}
		if err := decoder.Decode(&message); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if text := cmp.Or(message.ErrorDetail.Message, message.Error); text != "" {
			return errors.New(text)
		}
	}
}
