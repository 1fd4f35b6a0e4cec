package docker

import (
	"cmp"
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/distribution/reference"
	"github.com/moby/moby/client"
)

// BuildKit describes an engine's support for building Dockerfiles.
type BuildKit struct {
	Platform string // the engine's native platform, such as linux/amd64
	// CgroupErr explains why builds cannot run in a cgroup that the agent creates.
	// It is nil if they can.
	CgroupErr error
}

// BuildKit describes the engine's BuildKit. It returns [Unsupported] for Podman.
func (d *Driver) BuildKit(ctx context.Context) (BuildKit, error) {
	f, err := d.detectFeatures(ctx)
	if err != nil {
		return BuildKit{}, err
	}
	b := BuildKit{Platform: f.platform.OS + "/" + f.platform.Architecture}
	switch {
	case f.podman:
		return b, errorf(Unsupported, "this node runs Podman, but Dockerfiles and static sites are built with "+
			"BuildKit: run 'beckon node builder enable' for a node that has Docker Engine")
	case !f.supports(apiEngine23):
		b.CgroupErr = errors.New("it requires Docker Engine 23 or later, but the builder has " + trimVersion(f.version))
	case !f.routable:
		b.CgroupErr = errors.New("the builder's engine is rootless or runs on another machine")
	}
	return b, nil
}

// HasBuildKit reports whether the engine that the driver last contacted can build
// Dockerfiles. It makes no request.
func (d *Driver) HasBuildKit() bool {
	f, _ := d.cachedFeatures()
	return f.version != "" && !f.podman && !f.desktop
}

// CheckSpace returns [DiskFull] if the engine is known to lack the space for an
// image with the given compressed size in bytes.
func (d *Driver) CheckSpace(ctx context.Context, size int64) error {
	f, err := d.detectFeatures(ctx)
	return cmp.Or(err, f.checkSpace(size))
}

// DialGRPC returns a connection to the engine's gRPC server, which serves
// BuildKit's API.
func (d *Driver) DialGRPC(ctx context.Context) (conn net.Conn, err error) {
	type result struct {
		conn net.Conn
		err  error
	}
	err = d.call(ctx, requestTimeout, func(ctx context.Context, engine *client.Client) error {
		dialed := make(chan result)
		go func() { // DialHijack ignores ctx while it waits for the response
			conn, err := engine.DialHijack(ctx, "/grpc", "h2c", nil)
			if err != nil && strings.HasSuffix(err.Error(), "received 404") {
				// API 1.53 deprecated /grpc in favor of gRPC on the socket itself.
				conn, err = engine.Dialer()(ctx)
			}
			select {
			case dialed <- result{conn, err}:
			case <-ctx.Done():
				if err == nil {
					_ = conn.Close()
				}
			}
		}()
		select {
		case r := <-dialed:
			conn = r.conn
			return r.err
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	return conn, err
}

// buildPrefix returns the prefix of the repositories that hold the base images
// and results of builds.
func (n namespace) buildPrefix() string { return n.pinPrefix() + "build/" }

// BuildRepository returns the local repository for the base images and results of
// a service's builds for one platform.
func (d *Driver) BuildRepository(app, service, platform string) string {
	return d.namespace.buildPrefix() + app + "/" + shortHash(service+" "+platform)
}

// BuildTags returns the image names in all build repositories (see
// [Driver.BuildRepository]).
func (d *Driver) BuildTags(ctx context.Context) (names []string, err error) {
	images, err := d.listImages(ctx)
	for _, img := range images {
		for _, name := range img.RepoTags {
			if strings.HasPrefix(name, d.namespace.buildPrefix()) {
				names = append(names, name)
			}
		}
	}
	return names, err
}

// TaggedAt returns the last time that an image was given any name. It returns
// [NotFound] if there is no such image.
func (d *Driver) TaggedAt(ctx context.Context, name string) (time.Time, error) {
	img, err := d.findImage(ctx, name)
	if img == nil {
		return time.Time{}, cmp.Or(err, errorf(NotFound, "image %s is not on this node", name))
	}
	return img.Metadata.LastTagTime, nil
}

// Tag gives an image another name. It returns [NotFound] if there is no such image.
func (d *Driver) Tag(ctx context.Context, image, name string) error {
	_, err := request(ctx, d, (*client.Client).ImageTag, client.ImageTagOptions{Source: image, Target: name})
	return err
}

// Untag removes a name, and deletes the image if it has no other name. It does nothing
// if the name does not exist, or if it is the image's only name and a container uses
// the image.
func (d *Driver) Untag(ctx context.Context, name string) error {
	_, err := requestFor(ctx, d, (*client.Client).ImageRemove, name, client.ImageRemoveOptions{})
	return ignore(err, NotFound, Conflict)
}

// PullBaseImage returns the ID of an image from an external registry. It pulls the
// image if the node lacks it or req.Policy is "always". Unlike
// [Driver.EnsureImage], it does not protect the image from pruning.
func (d *Driver) PullBaseImage(ctx context.Context, req ImageRequest) (id string, err error) {
	ref, _, err := req.references()
	if err != nil {
		return "", err
	}
	f, err := d.detectFeatures(ctx)
	if err != nil {
		return "", err
	}
	img, err := d.findNamedImage(ctx, ref)
	if err == nil && (img == nil || req.Policy == api.PullAlways || checkPlatform(f, req, img) != nil) {
		img, _, err = d.pullImage(ctx, f, req, ref)
	}
	if err != nil {
		return "", err
	}
	if isIndex(img) { // see EnsureImage
		return img.ID, nil
	}
	return img.ID, checkPlatform(f, req, img)
}

// IsLocalReference reports whether an image reference could select an image that
// an agent holds for some app, bypassing the registry's access control. That is
// true of image IDs, the names that agents generate, and invalid references.
func IsLocalReference(name string) bool {
	ref, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return true
	}
	host, familiar := strings.ToLower(reference.Domain(ref)), reference.FamiliarName(ref)
	isID := familiar == "sha256" || len(familiar) >= 12 && strings.Trim(familiar, "0123456789abcdef") == ""
	isTransfer := strings.HasPrefix(host, loopback+":") && strings.Contains(ref.Name(), "/transfer/")
	return isID || isTransfer || host == "localhost"
}
