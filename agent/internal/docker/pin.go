package docker

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/distribution/reference"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/client"
)

// pinPrefix returns the prefix of the tags that pinTag generates. The prefix starts
// with localhost, so that these tags cannot refer to a public registry.
func (n namespace) pinPrefix() string { return "localhost/" + n.name + "/" }

// pinTag returns a tag such as localhost/beckon/pulled/nginx:1.27-0123456789ab.
// This "pin tag" keeps an image from being garbage collected when its original tag
// moves. It also records whether the agent pulled the image, and by which reference.
func (n namespace) pinTag(ref reference.Named, imageID string, pulled bool) string {
	origin, tag := "cached", "digest"
	if pulled {
		origin = "pulled"
	}
	if tagged, ok := ref.(reference.Tagged); ok {
		tag = tagged.Tag()
	}
	return fmt.Sprintf("%s%s/%s:%.100s-%s",
		n.pinPrefix(), origin, path.Base(ref.Name()), tag, shortHash(ref.String()+imageID))
}

// internalTag returns the local name of an image from the built-in registry, such
// as localhost/beckon/internal/shop/web:1.4-0123456789ab. The engine cannot name
// an image by digest unless it pulled it from that host itself, so this tag is how
// the image is found again.
func (n namespace) internalTag(ref reference.Named, digest, platform string) string {
	_, tag, _ := strings.Cut(digest, ":")
	tag = tag[:12]
	if tagged, ok := ref.(reference.Tagged); ok {
		tag = fmt.Sprintf("%.64s-%s", tagged.Tag(), tag)
	}
	if p := parsePlatform(platform); p != nil {
		tag += "-" + p.Architecture + p.Variant
	}
	return n.pinPrefix() + "internal/" + reference.Path(ref) + ":" + tag
}

// transferPath returns the prefix of the repositories on the agent's loopback
// endpoint. In an image name, it follows the host and port.
func (n namespace) transferPath() string { return "/" + n.name + "/transfer/" }

// isTransferName reports whether name belongs to the agent's loopback endpoint.
func (n namespace) isTransferName(name string) bool {
	host, _, ok := strings.Cut(name, n.transferPath())
	return ok && strings.HasPrefix(host, loopback+":") && !strings.Contains(host, "/")
}

// isReserved reports whether name has the form of a name that the agent generates.
func (n namespace) isReserved(name string) bool {
	return strings.HasPrefix(name, n.pinPrefix()) || n.isTransferName(name)
}

// isPrivate reports whether img is on this node only because the agent built it or
// pulled it from the built-in registry.
func (n namespace) isPrivate(img *image.InspectResponse) bool {
	return len(img.RepoTags) > 0 && !slices.ContainsFunc(img.RepoTags, func(tag string) bool {
		return !n.isReserved(tag) || strings.HasPrefix(tag, n.pinPrefix()+"pulled/") ||
			strings.HasPrefix(tag, n.pinPrefix()+"cached/")
	})
}

// displayName returns the most recognizable reference that resolves to img.
func (n namespace) displayName(img *image.InspectResponse, original string) string {
	if hasReference(img, original) {
		return original
	}
	prefixes := []string{n.pinPrefix()}
	if ref, err := reference.ParseDockerRef(original); err == nil && api.IsInternalImage(original) {
		prefixes = []string{n.pinPrefix() + "internal/" + reference.Path(ref) + ":", n.pinPrefix()}
	}
	for _, prefix := range prefixes {
		for _, tag := range img.RepoTags {
			if strings.HasPrefix(tag, prefix) {
				return tag
			}
		}
	}
	return img.ID
}

// normalizeReference expands an image reference with the default registry and tag.
func normalizeReference(name string) string {
	if ref, err := reference.ParseDockerRef(name); err == nil {
		return ref.String()
	}
	return name
}

func hasReference(img *image.InspectResponse, name string) bool {
	return slices.ContainsFunc(slices.Concat(img.RepoTags, img.RepoDigests), func(other string) bool {
		return normalizeReference(other) == normalizeReference(name)
	})
}

func (d *Driver) tagImage(ctx context.Context, img *image.InspectResponse, tag string) (err error) {
	if !hasReference(img, tag) {
		_, err = request(ctx, d, (*client.Client).ImageTag, client.ImageTagOptions{Source: img.ID, Target: tag})
	}
	return err
}

// RemoveImage releases an image that [Driver.EnsureImage] returned. If the agent
// pulled the image and nothing else uses it or has tagged it, it is deleted.
// Otherwise only the tags that the agent added (see pinTag) are removed. It is
// never forced, and does nothing while one of the agent's containers uses the
// image.
func (d *Driver) RemoveImage(ctx context.Context, id string) error {
	img, err := d.findImage(ctx, id)
	if img == nil {
		return err
	}
	all, err := d.listContainers(ctx, nil)
	if err != nil {
		return err
	}
	pins, pulled := d.namespace.ownReferences(img)
	for _, c := range all {
		if sameImage(c.ImageID, img.ID) {
			if d.namespace.owns("", c.Labels) {
				return nil
			}
			pulled = nil
		}
	}
	// The engine deletes the image with its last reference. Pin tags are removed
	// last, so that an interrupted removal can be repeated.
	for _, name := range append(pulled, pins...) {
		_, err := requestFor(ctx, d, (*client.Client).ImageRemove, name, client.ImageRemoveOptions{})
		if err := ignore(err, NotFound, Conflict); err != nil {
			return fmt.Errorf("remove image %s: %w", name, err)
		}
	}
	return nil
}

// EvictImage is like [Driver.RemoveImage], but does nothing unless the agent pulled
// the image and so can pull it again.
func (d *Driver) EvictImage(ctx context.Context, id string) error {
	img, err := d.findImage(ctx, id)
	if img == nil || !slices.ContainsFunc(img.RepoTags, func(tag string) bool {
		prefix := d.namespace.pinPrefix()
		return strings.HasPrefix(tag, prefix+"pulled/") || strings.HasPrefix(tag, prefix+"internal/")
	}) {
		return err
	}
	return d.RemoveImage(ctx, id)
}

// ownReferences returns the pin tags of img (see pinTag) and the references that the
// agent's pulls created. pulled is empty if anyone else has tagged the image.
func (n namespace) ownReferences(img *image.InspectResponse) (pins, pulled []string) {
	wasPulled, shared := false, false
	for _, name := range slices.Concat(img.RepoTags, img.RepoDigests) {
		ref, err := reference.ParseDockerRef(name)
		_, isDigest := ref.(reference.Digested)
		switch {
		case err != nil:
		case strings.HasPrefix(name, n.pinPrefix()):
			if !isDigest {
				pins = append(pins, name)
				wasPulled = wasPulled || strings.HasPrefix(name, n.pinPrefix()+"pulled/")
			}
		case isDigest || hasReference(img, n.pinTag(ref, img.ID, true)):
			pulled = append(pulled, name)
		default:
			shared = true
		}
	}
	if !wasPulled || shared {
		return pins, nil
	}
	return pins, pulled
}
