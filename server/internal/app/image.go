package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/build"
	"github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/revision"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// resolvedImages holds the digests and manifests of a spec's images.
type resolvedImages struct {
	spec     api.AppSpec
	digests  map[string]string            // service name to digest, for external images
	internal map[string]registry.Manifest // service name to manifest, for the built-in registry
	warnings []string
	// untrusted maps each reference whose tag may have been set by a non-admin token to
	// the image that it resolved to. It includes base images.
	untrusted map[string]string
}

// callerAccess returns the calling operator's access to the built-in registry.
func callerAccess(ctx context.Context) registry.Access {
	return registry.Access{Apps: auth.AllowedApps(ctx)}
}

// webhookAccess returns the registry access of a deploy that an app's webhook starts.
// Besides the app's own image repositories, the deploy may read only the repositories
// that the latest revision and its build already use, so that a git push cannot gain
// access to other images.
func webhookAccess(tx *store.Tx, a appRecord) (registry.Access, error) {
	access := registry.Access{Apps: []string{a.Name}, Webhook: true}
	history, err := revision.List(tx, a.ID)
	if err != nil || len(history) == 0 {
		return access, err
	}
	references, err := build.BaseImages(tx, history[0].BuildID)
	access.Allow(slices.AppendSeq(references, maps.Values(history[0].Images))...)
	return access, err
}

// resolveImages looks up the images of a spec with the given access. produced maps
// service names to the images that have been built or mirrored for them so far.
// resolveImages must not be called in a transaction.
func (s *Service) resolveImages(
	ctx context.Context, spec api.AppSpec, produced map[string]string, access registry.Access,
) (resolvedImages, error) {
	images, err := s.resolveInternalImages(ctx, spec, produced, access)
	if err != nil {
		return images, err
	}
	digests, warnings := s.cfg.Images.Resolve(ctx, spec)
	images.digests, images.warnings = digests, append(images.warnings, warnings...)
	return images, nil
}

// resolveInternalImages is like resolveImages, but does not contact other registries.
func (s *Service) resolveInternalImages(
	ctx context.Context, spec api.AppSpec, produced map[string]string, access registry.Access,
) (resolvedImages, error) {
	images := resolvedImages{spec: spec, internal: map[string]registry.Manifest{}, untrusted: map[string]string{}}
	byReference := map[string]registry.Manifest{} // resolve each tag once, in case of a concurrent push
	for _, name := range spec.ServiceNames() {
		reference := cmp.Or(produced[name], spec.Services[name].Image)
		if !api.IsInternalImage(reference) {
			if path, ok := s.cutPublicHost(reference); ok {
				images.warnings = append(images.warnings, fmt.Sprintf(
					"nodes need their own network access and a registry login to pull %s; "+
						"to pull it through the agent instead, use %s/%s", reference, api.RegistryHost, path))
			}
			continue
		}
		if _, ok := byReference[reference]; !ok {
			m, err := s.cfg.Registry.Resolve(ctx, reference, access)
			if errors.Is(err, api.NotFound) && produced[name] == "" {
				return images, api.Errorf(api.NotFound, "service %s: image %s is not in the built-in registry; "+
					"upload it with `beckon image push`, or see `beckon image list`", name, reference).WithCause(err)
			} else if err != nil {
				return images, err
			}
			byReference[reference] = m
			if err := s.recordTrust(ctx, &images, reference, m.Image()); err != nil {
				return images, err
			}
		}
		images.internal[name] = byReference[reference]
	}
	return images, nil
}

// recordTrust adds a resolved reference to images.untrusted unless it is trusted.
func (s *Service) recordTrust(ctx context.Context, images *resolvedImages, reference, image string) error {
	trusted, err := s.cfg.Registry.IsTrusted(ctx, reference, image)
	if err == nil && !trusted {
		images.untrusted[reference] = image
	}
	return err
}

// checkTrust returns [api.InvalidState] if spec has host access and an untrusted image.
// Otherwise, a deploy token could move a tag and wait for an admin to deploy it as root.
func (r resolvedImages) checkTrust(spec api.AppSpec) error {
	if len(r.untrusted) == 0 || len(spec.HostAccess()) == 0 {
		return nil
	}
	reference := slices.Min(slices.Collect(maps.Keys(r.untrusted)))
	return api.Errorf(api.InvalidState, "the app has host access, but %s was not pushed by an admin; "+
		"push it with an admin token, or review the image and refer to it as %s", reference, r.untrusted[reference])
}

// cutPublicHost returns the rest of an image reference that starts with the server's
// own host, which is how `docker push` names the built-in registry.
func (s *Service) cutPublicHost(reference string) (path string, ok bool) {
	public, err := url.Parse(s.cfg.PublicURL)
	host, path, found := strings.Cut(reference, "/")
	return path, err == nil && found && strings.EqualFold(host, public.Host)
}

// applyTo adds the images to a draft. It skips a service whose image or pull policy
// has changed since the images were resolved.
func (r resolvedImages) applyTo(d *draft) {
	d.warnings = slices.Concat(d.warnings, r.warnings)
	d.Digests, d.Images, d.platforms = map[string]string{}, map[string]string{}, map[string][]string{}
	for name, now := range d.Spec.Services {
		before := r.spec.Services[name]
		if before.Image != now.Image || before.PullPolicy != now.PullPolicy {
			continue
		}
		if m, ok := r.internal[name]; ok {
			d.Digests[name], d.Images[name], d.platforms[name] = m.Digest, m.Image(), m.Platforms
		} else if digest, ok := r.digests[name]; ok {
			d.Digests[name] = digest
		}
	}
}

// checkImages returns [api.Conflict] if the draft lacks an image that only the server
// can supply, which means that the stored spec changed during the request.
func (d draft) checkImages() error {
	for name, service := range d.Spec.Services {
		if d.Images[name] == "" && (d.Spec.ProducesImage(name) || api.IsInternalImage(service.Image)) {
			return api.Errorf(api.Conflict, "app %s changed while its deploy was being prepared; try again", d.app.Name)
		}
	}
	return nil
}

// payloadImages returns the images of a deploy command that are in the built-in
// registry, as beckon.internal/REPOSITORY@DIGEST. The digest is empty if the command
// does not specify it.
func payloadImages(p api.DeployPayload) (images []string) {
	for name, service := range p.Spec.Services {
		if path, ok := strings.CutPrefix(service.Image, api.RegistryHost+"/"); ok {
			tagged, digest, _ := strings.Cut(path, "@")
			repository, _, _ := strings.Cut(tagged, ":")
			images = append(images, api.InternalImage(repository, cmp.Or(digest, p.Images[name].Digest)))
		}
	}
	return images
}
