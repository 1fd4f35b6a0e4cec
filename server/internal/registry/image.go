package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// List handles [api.ListImages]. The manifests of an index are not listed
// separately, unless they have a tag or an [Owner] (a revision or build that uses
// them) of their own.
func (s *Service) List(ctx context.Context, req api.ListImagesRequest) (page api.Page[api.Image], err error) {
	only := strings.TrimPrefix(req.Repository, api.RegistryHost+"/")
	if req.Repository != "" {
		if err := cmp.Or(validateRepository(only), checkAccess(only, auth.AllowedApps(ctx))); err != nil {
			return page, err
		}
	}
	listings, err := s.listRepositories(ctx, only)
	if err != nil {
		return page, err
	}
	repos := []string{only}
	if only == "" {
		repos = allowedRepositories(ctx, listings)
	}
	owners, err := s.visibleOwners(ctx)
	if err != nil {
		return page, err
	}
	images := []api.Image{}
	afterRepo, _, _ := strings.Cut(req.After, " ")
	for _, repo := range repos {
		if repo < afterRepo || len(images) > req.PageLimit() {
			continue
		}
		more, err := s.listImages(ctx, repo, listings[repo], owners[repo])
		if err != nil {
			return page, err
		}
		images = append(images, slices.DeleteFunc(more, func(i api.Image) bool { return sortKey(i) <= req.After })...)
	}
	slices.SortFunc(images, func(a, b api.Image) int { return strings.Compare(sortKey(a), sortKey(b)) })
	return store.Paginate(images, req.PageLimit(), sortKey)
}

// sortKey orders images by repository and then newest first.
func sortKey(i api.Image) string {
	return fmt.Sprintf("%s %019d %s", i.Repository, math.MaxInt64-max(0, i.PushedAt.UnixMilli()), i.Digest)
}

// allowedRepositories returns the repositories that the caller may use, sorted.
func allowedRepositories(ctx context.Context, all map[string]listing) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(repo string) bool {
		return checkAccess(repo, auth.AllowedApps(ctx)) != nil
	})
}

// visibleOwners returns the owners of all images. If the caller's token is limited to
// certain apps, the labels of other apps' owners are replaced with "another app".
func (s *Service) visibleOwners(ctx context.Context) (all retained, err error) {
	err = s.cfg.Store.View(ctx, func(tx *store.Tx) error {
		all, err = loadRetained(tx)
		return err
	})
	apps := auth.AllowedApps(ctx)
	for _, byDigest := range all {
		for _, owners := range byDigest {
			for i, owner := range owners {
				if apps != nil && !slices.Contains(apps, owner.App) {
					owners[i].Label = "another app"
				}
			}
		}
	}
	return all, err
}

func (s *Service) listImages(
	ctx context.Context, repo string, l listing, owners map[string][]Owner,
) ([]api.Image, error) {
	tags, err := s.tagsByDigest(ctx, repo, l)
	if err != nil {
		return nil, err
	}
	var images []api.Image
	inIndex := map[string]bool{}
	for digest := range l.manifests {
		m, err := s.loadManifest(ctx, repo, digest)
		var image api.Image
		if err == nil {
			image, err = s.describeImage(ctx, repo, m, tags[digest], owners[digest])
		}
		if errors.Is(err, errMissing) {
			continue
		}
		if err != nil {
			return nil, storageError(err)
		}
		images = append(images, image)
		for _, child := range m.children {
			inIndex[child.Digest.String()] = true
		}
	}
	return slices.DeleteFunc(images, func(i api.Image) bool {
		return inIndex[i.Digest] && len(i.Tags) == 0 && len(i.UsedBy) == 0
	}), nil
}

// describeImage returns the operator API's representation of a manifest.
func (s *Service) describeImage(
	ctx context.Context, repo string, m *manifest, tags []string, owners []Owner,
) (api.Image, error) {
	image := api.Image{Repository: repo, Digest: m.Digest.String(), Tags: tags}
	pushedAt, err := s.pushedAt(ctx, repo, image.Digest)
	if err != nil {
		return image, err
	}
	image.PushedAt = pushedAt.UTC().Truncate(time.Millisecond)
	if image.Platforms, err = s.platforms(ctx, repo, m); err != nil {
		return image, err
	}
	all, err := s.reachable(ctx, repo, image.Digest)
	for _, size := range all {
		image.SizeBytes += max(0, size)
	}
	for _, owner := range owners {
		image.UsedBy = append(image.UsedBy, owner.Label)
	}
	// Comparing lengths first sorts revision 9 before revision 10.
	slices.SortFunc(image.UsedBy, func(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) })
	image.UsedBy = slices.Compact(image.UsedBy)
	return image, err
}

// pushedAt returns when a manifest was last pushed. If no time is recorded, it
// uses the modification time of the manifest's directory or, on S3, of the link file
// in that directory.
func (s *Service) pushedAt(ctx context.Context, repo, digest string) (time.Time, error) {
	links := manifestLinks(repo)
	text, err := s.readSmallObject(ctx, links.pushedAt(digest))
	if at, parseErr := time.Parse(time.RFC3339Nano, text); parseErr == nil || ignoreMissing(err) != nil {
		return at, err
	}
	o, err := s.cfg.Storage.Stat(ctx, links.entry(digest))
	if errors.Is(err, errMissing) {
		o, err = s.cfg.Storage.Stat(ctx, links.link(digest))
	}
	return o.ModTime, err
}

// Delete handles [api.DeleteImage]. The result has the tags that remain.
func (s *Service) Delete(ctx context.Context, req api.DeleteImageRequest) (api.Image, error) {
	name, err := parseName(req.Reference)
	if err != nil {
		return api.Image{}, err
	}
	if err := cmp.Or(checkAccess(name.repository, auth.AllowedApps(ctx)), checkWritable(name.repository)); err != nil {
		return api.Image{}, err
	}
	owners, err := s.visibleOwners(ctx)
	if err != nil {
		return api.Image{}, err
	}
	var image api.Image
	err = s.withTagLock(ctx, name.repository, func(ctx context.Context) (err error) {
		image, err = s.untag(ctx, name, owners[name.repository])
		return err
	})
	return image, err
}

func (s *Service) untag(ctx context.Context, name imageName, owners map[string][]Owner) (api.Image, error) {
	repo := name.repository
	m, err := s.findManifest(ctx, name)
	if errors.Is(err, api.NotFound) {
		err = api.Errorf(api.NotFound, "image %s not found; see `beckon image list`", name)
	}
	if err != nil {
		return api.Image{}, err
	}
	listings, err := s.listRepositories(ctx, repo)
	if err != nil {
		return api.Image{}, err
	}
	tags, err := s.tagsByDigest(ctx, repo, listings[repo])
	if err != nil {
		return api.Image{}, err
	}
	digest := m.Digest.String()
	removed, remaining := tags[digest], []string(nil)
	if name.tag != "" {
		removed, remaining = []string{name.tag}, slices.DeleteFunc(removed, func(t string) bool { return t == name.tag })
	}
	if len(removed) == 0 {
		return api.Image{}, api.Errorf(api.NotFound,
			"image %s has no tags to remove; garbage collection deletes it once nothing needs it", name)
	}
	image, err := s.describeImage(ctx, repo, m, remaining, owners[digest])
	if err != nil {
		return api.Image{}, storageError(err)
	}
	return image, s.moveTags(ctx, repo, removed, "", image, api.Event{
		Kind: "image_removed", Subject: repo,
		Message: fmt.Sprintf("untagged %s: %s", api.InternalImage(repo, digest), strings.Join(removed, ", ")),
	})
}
