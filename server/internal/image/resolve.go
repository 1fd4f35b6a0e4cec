package image

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/distribution/reference"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/admission"
)

// Resolve returns the current digest ("sha256:...") of each service's image tag.
// For a multi-platform image, that is the digest of the index. Resolve takes at
// most 5 seconds and must not be called in a transaction.
//
// Each node resolves the image itself for a service that is absent from the
// result. These are the services whose image already has a digest, whose pull
// policy is "missing" or "never", whose registry the server does not contact, or
// whose lookup failed. There is one warning per failed lookup. Images that are in
// the built-in registry, or that a build puts there, are not looked up.
func (s *Service) Resolve(ctx context.Context, spec api.AppSpec) (digests map[string]string, warnings []string) {
	resume := admission.Pause(ctx)
	defer resume()
	ctx, cancel := context.WithTimeout(ctx, registryTimeout)
	defer cancel()
	lookups := s.planLookups(spec)
	var wg sync.WaitGroup
	for _, l := range lookups {
		wg.Go(func() { l.digest, l.err = s.resolveTag(ctx, l.tag) })
	}
	wg.Wait()
	digests = map[string]string{}
	for _, l := range lookups {
		if l.err != nil {
			s.failed.Add(1)
			warnings = append(warnings, fmt.Sprintf(
				"the server could not resolve image %s: %s; each node will resolve it itself",
				reference.FamiliarString(l.tag), DescribeError(l.err)))
			continue
		}
		s.resolved.Add(1)
		for _, service := range l.services {
			digests[service] = l.digest
		}
	}
	return digests, warnings
}

// CheckReferences returns [api.Invalid] if a service names an image that no node
// could pull because the reference is malformed.
func CheckReferences(spec api.AppSpec) error {
	for _, name := range spec.ServiceNames() {
		service := spec.Services[name]
		if service.Image == "" || service.Build != nil {
			continue
		}
		if _, err := reference.ParseDockerRef(service.Image); err != nil {
			return api.Errorf(api.Invalid,
				"services.%s.image: invalid image reference %q (example: registry/name:tag)", name, service.Image)
		}
	}
	return nil
}

// Lookups returns the number of tag lookups that have succeeded and failed.
func (s *Service) Lookups() (resolved, failed int64) { return s.resolved.Load(), s.failed.Load() }

// lookup is one tag to resolve. Services that share a tag share a lookup, so they
// get the same digest even if a new image is pushed to the tag during the deploy.
type lookup struct {
	tag      reference.NamedTagged
	services []string
	digest   string
	err      error
}

func (s *Service) planLookups(spec api.AppSpec) (lookups []*lookup) {
	for _, name := range spec.ServiceNames() {
		service := spec.Services[name]
		if service.PullPolicy == api.PullMissing || service.PullPolicy == api.PullNever ||
			api.IsInternalImage(service.Image) || spec.ProducesImage(name) {
			continue
		}
		ref, err := reference.ParseDockerRef(service.Image) // drops the tag if there is a digest
		tag, tagged := ref.(reference.NamedTagged)
		if err != nil || !tagged || !s.mayContact(reference.Domain(tag)) {
			continue
		}
		i := slices.IndexFunc(lookups, func(l *lookup) bool { return l.tag.String() == tag.String() })
		if i < 0 {
			i, lookups = len(lookups), append(lookups, &lookup{tag: tag})
		}
		lookups[i].services = append(lookups[i].services, name)
	}
	return lookups
}

func (s *Service) resolveTag(ctx context.Context, tag reference.NamedTagged) (string, error) {
	credential, err := s.loadCredential(ctx, reference.Domain(tag))
	if err != nil {
		return "", err
	}
	return fetchDigest(ctx, s.transport, credential, reference.Path(tag), tag.Tag())
}
