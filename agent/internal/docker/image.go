package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/client"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// ImageRequest describes the image that a service needs.
type ImageRequest struct {
	Reference   string // as in the spec, such as nginx:1.27
	Platform    string // such as linux/arm64; empty for the node's platform
	Policy      api.PullPolicy
	Pin         api.NodeImage // image ID or digest that takes precedence over the tag
	Exact       bool          // never substitute a cached image, and do not move the local tag if Pin is set
	Credentials []api.RegistryCredential
}

// Image is a local image.
type Image struct {
	api.NodeImage
	Pulled   bool // this call downloaded an image that the node lacked
	Warnings []string
}

// EnsureImage finds or pulls an image, checks its platform, and protects it
// from pruning until [Driver.RemoveImage].
//
// If req.Pin does not select an image ID or digest, the tag is pulled unless the
// policy forbids it or the cached image did not come from a registry. If a pull
// fails, the image cached under the tag is returned with a warning, unless Exact
// is set or the pull policy is "always".
//
// An image in the built-in registry is always selected by digest, which the
// reference or req.Pin must have. No other image is substituted for it.
//
// If a pulled image is for the wrong platform, its ID is returned along with
// the error, so that the caller can prune it.
func (d *Driver) EnsureImage(ctx context.Context, req ImageRequest) (Image, error) {
	ref, source, err := req.references()
	if err != nil {
		return Image{}, err
	}
	f, err := d.detectFeatures(ctx)
	if err != nil {
		return Image{}, err
	}
	if reference.Domain(ref) == api.RegistryHost {
		return d.ensureInternalImage(ctx, f, req, ref, source)
	}
	if d.namespace.isReserved(ref.String()) {
		return Image{}, errorf(Refused, "image name %s is reserved for the agent's cache: "+
			"use the image's name in its registry", req.Reference)
	}
	var result Image
	img, err := d.cachedImage(ctx, f, req, source)
	if err == nil && img == nil {
		img, result.Pulled, err = d.pullImage(ctx, f, req, source)
		// A lack of space is reported, so that the caller can free some and try again.
		localFailure := errors.Is(err, workload.ErrUnavailable) || errors.Is(err, DiskFull)
		if err != nil && !req.Exact && req.Policy != api.PullAlways && !localFailure {
			if img, _ = d.findNamedImage(ctx, ref); img != nil {
				result.Warnings = []string{
					fmt.Sprintf("using the cached image %s, which may be outdated: %v", req.Reference, err),
				}
				source, err = ref, nil
			}
		}
	}
	if err != nil {
		return Image{}, err
	}
	// Inspecting a multi-platform image describes only one of its platforms. The
	// engine selects the requested one when it creates the container.
	if err := checkPlatform(f, req, img); err != nil && (!isIndex(img) || req.Platform == "") {
		if result.Pulled && d.tagImage(ctx, img, d.namespace.pinTag(ref, img.ID, true)) == nil {
			result.ID = img.ID
		}
		return result, err
	}
	result.ID, result.Digest = img.ID, registryDigest(img, source)
	pulled := result.Pulled || hasReference(img, d.namespace.pinTag(ref, img.ID, true))
	if err := d.tagImage(ctx, img, d.namespace.pinTag(ref, img.ID, pulled)); err != nil {
		return Image{}, err
	}
	if source.String() != ref.String() && !req.Exact {
		// Pulling by digest does not update the tag, so update it here. If a later
		// pull fails, the cached image is found by its tag.
		err = d.tagImage(ctx, img, ref.String())
	}
	return result, err
}

// references returns two forms of r.Reference. ref is the normalized form, which has
// either a tag or a digest. source is the reference to pull: it is the same as ref,
// unless ref has a tag and r.Pin has a digest to use instead.
func (r ImageRequest) references() (ref, source reference.Named, err error) {
	ref, err = reference.ParseDockerRef(r.Reference)
	if err != nil {
		return nil, nil, errorf(Refused, "invalid image reference %q (example: registry/name:tag)", r.Reference)
	}
	if _, ok := ref.(reference.Digested); ok || r.Pin.Digest == "" {
		return ref, ref, nil
	}
	if source, err = reference.ParseDockerRef(ref.Name() + "@" + r.Pin.Digest); err != nil {
		return nil, nil, errorf(Refused, "invalid digest %q for image %s", r.Pin.Digest, r.Reference)
	}
	return ref, source, nil
}

// cachedImage returns the local image that satisfies req, or nil if a pull is
// needed.
func (d *Driver) cachedImage(
	ctx context.Context, f features, req ImageRequest, source reference.Named,
) (*image.InspectResponse, error) {
	_, byDigest := source.(reference.Digested)
	if req.Pin.ID != "" {
		if img, err := d.findImage(ctx, req.Pin.ID); err != nil || img != nil {
			return img, err
		}
		if req.Exact && !byDigest {
			return nil, errorf(ImageUnknown, "image %s (%.19s) was removed from this node and is not from a registry: "+
				"load it again or deploy a new revision", req.Reference, req.Pin.ID)
		}
	}
	img, err := d.findNamedImage(ctx, source)
	switch {
	case err != nil:
		return nil, err
	case img == nil && req.Policy == api.PullNever:
		return nil, errorf(ImageUnknown, "image %s is not on this node and pull_policy is never: "+
			"load the image or change the policy", req.Reference)
	case img == nil || req.Policy == api.PullNever:
		return img, nil
	}
	localOnly := registryDigest(img, source) == "" && req.Policy != api.PullAlways
	// An index has no architecture if the node's platform has not been pulled.
	incomplete := isIndex(img) && img.Architecture == "" && req.Platform == ""
	usable := !incomplete && checkPlatform(f, req, img) == nil
	if localOnly || usable && (byDigest || req.Policy == api.PullMissing) {
		return img, nil
	}
	return nil, nil
}

// pullImage pulls source and reports whether the image is new to the node.
func (d *Driver) pullImage(
	ctx context.Context, f features, req ImageRequest, source reference.Named,
) (img *image.InspectResponse, isNew bool, err error) {
	if err := f.checkSpace(0); err != nil {
		return nil, false, err
	}
	before, err := d.listImages(ctx)
	if err != nil {
		return nil, false, err
	}
	if err := d.pull(ctx, source, req); err != nil {
		return nil, false, err
	}
	if img, err = d.findImage(ctx, source.String()); img == nil {
		return nil, false, cmp.Or(err, errorf(Refused, "pull of image %s did not complete: try again", req.Reference))
	}
	return img, !slices.ContainsFunc(before, func(s image.Summary) bool { return sameImage(s.ID, img.ID) }), nil
}

func (d *Driver) listImages(ctx context.Context) (images []image.Summary, err error) {
	var list client.ImageListResult
	for range 5 { // With the containerd store, listing fails if an image is deleted meanwhile.
		list, err = request(ctx, d, (*client.Client).ImageList, client.ImageListOptions{})
		if !errors.Is(err, NotFound) {
			break
		}
	}
	return list.Items, err
}

// findNamedImage is like findImage for a reference from a spec. Engines also
// resolve ID prefixes and short names, which must not give an app another app's
// image from the built-in registry.
func (d *Driver) findNamedImage(ctx context.Context, ref reference.Named) (*image.InspectResponse, error) {
	img, err := d.findImage(ctx, reference.FamiliarString(ref))
	if img != nil && d.namespace.isPrivate(img) && !hasReference(img, ref.String()) {
		return nil, nil
	}
	return img, err
}

// findImage returns the local image with a name or ID, or nil if there is none.
func (d *Driver) findImage(
	ctx context.Context, name string, options ...client.ImageInspectOption,
) (img *image.InspectResponse, err error) {
	err = d.call(ctx, requestTimeout, func(ctx context.Context, engine *client.Client) error {
		resp, err := engine.ImageInspect(ctx, name, options...)
		if err == nil {
			img = &resp.InspectResponse
		}
		return err
	})
	return img, ignore(err, NotFound)
}

// isIndex reports whether img is a multi-platform image in the containerd store.
func isIndex(img *image.InspectResponse) bool {
	return img.Descriptor != nil && !strings.Contains(img.Descriptor.MediaType, "manifest.v")
}

// imageVolumes returns the paths of an image's VOLUME instructions. An index must
// be inspected for the requested platform, or its configuration may be empty.
func (d *Driver) imageVolumes(
	ctx context.Context, f features, img *image.InspectResponse, platform *ocispec.Platform,
) ([]string, error) {
	if platform != nil && platform.Architecture != "" && isIndex(img) && f.supports(apiInspectPlatform) {
		variant, err := d.findImage(ctx, img.ID, client.ImageInspectWithPlatform(platform))
		if err != nil {
			return nil, err
		}
		img = cmp.Or(variant, img)
	}
	if img.Config == nil {
		return nil, nil
	}
	return slices.Sorted(maps.Keys(img.Config.Volumes)), nil
}

// registryDigest returns the digest of img in ref's repository, or "" if img is
// known not to have come from there. The containerd store assigns digests to
// local builds too, and only recent engines report where an image came from.
func registryDigest(img *image.InspectResponse, ref reference.Named) string {
	if digested, ok := ref.(reference.Digested); ok {
		return digested.Digest().String()
	}
	if img.Identity != nil && len(img.Identity.Build) > 0 && len(img.Identity.Pull) == 0 {
		return ""
	}
	for _, name := range img.RepoDigests {
		if digest, ok := strings.CutPrefix(normalizeReference(name), ref.Name()+"@"); ok {
			return digest
		}
	}
	return ""
}

// parsePlatform parses [OS/]ARCH[/VARIANT]. It returns nil for an empty string.
func parsePlatform(text string) *ocispec.Platform {
	if text == "" {
		return nil
	}
	if !strings.Contains(text, "/") && text != "linux" {
		text = "linux/" + text
	}
	parts := append(strings.Split(strings.ToLower(text), "/"), "", "")
	return &ocispec.Platform{OS: parts[0], Architecture: normalizeArch(parts[1]), Variant: parts[2]}
}

func normalizeArch(arch string) string {
	aliases := map[string]string{
		"x86_64": "amd64", "x86-64": "amd64", "aarch64": "arm64", "armhf": "arm", "i386": "386",
	}
	return cmp.Or(aliases[arch], arch)
}

// checkPlatform returns [WrongPlatform] unless img is for the requested
// platform or, by default, runs natively on the node.
func checkPlatform(f features, req ImageRequest, img *image.InspectResponse) error {
	want := cmp.Or(parsePlatform(req.Platform), &f.platform)
	wantArch := cmp.Or(want.Architecture, f.platform.Architecture)
	arch := cmp.Or(normalizeArch(img.Architecture), wantArch)
	native := wantArch == "amd64" && arch == "386" || wantArch == "arm64" && arch == "arm"
	switch {
	case cmp.Or(img.Os, want.OS) == want.OS && (arch == wantArch || native && req.Platform == ""):
		return nil
	case req.Platform != "":
		return errorf(WrongPlatform, "%s: image is %s/%s, but the service requests %s: "+
			"use another image or change platform", req.Reference, img.Os, arch, req.Platform)
	}
	return errorf(WrongPlatform, "%s: image is %s/%s, node is %s/%s: use an image for the node's platform, "+
		"or set platform if the node can emulate it", req.Reference, img.Os, arch, want.OS, wantArch)
}
