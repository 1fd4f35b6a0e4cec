package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// List handles [api.ListImages]. The manifests of an index are not listed
// separately, unless they have a tag or an owner of their own.
func (s *Service) List(ctx context.Context, req api.ListImagesRequest) (page api.Page[api.Image], err error) {
	repos, err := s.allowedRepositories(ctx)
	if err != nil {
		return page, err
	}
	if req.Repository != "" {
		repo := strings.TrimPrefix(req.Repository, api.RegistryHost+"/")
		if err := cmp.Or(validateRepository(repo), checkAccess(repo, auth.AllowedApps(ctx))); err != nil {
			return page, err
		}
		repos = []string{repo}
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
		more, err := s.listRepository(ctx, repo, owners[repo])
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
func (s *Service) allowedRepositories(ctx context.Context) ([]string, error) {
	repos, err := s.dir.repositories()
	return slices.DeleteFunc(repos, func(repo string) bool {
		return checkAccess(repo, auth.AllowedApps(ctx)) != nil
	}), storageError(err)
}

// visibleOwners returns the owners of all images, with the labels that the caller
// may see.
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

func (s *Service) listRepository(ctx context.Context, repo string, owners map[string][]Owner) ([]api.Image, error) {
	r, err := s.repository(ctx, repo)
	if err != nil {
		return nil, err
	}
	tags, err := r.tagsByDigest()
	if err != nil {
		return nil, err
	}
	digests, err := s.dir.manifestLinks(repo).digests()
	if err != nil {
		return nil, storageError(err)
	}
	var images []api.Image
	inIndex := map[string]bool{}
	for _, digest := range digests {
		m, err := s.loadManifest(repo, digest)
		var image api.Image
		if err == nil {
			image, err = s.image(repo, m, tags[digest], owners[digest])
		}
		if errors.Is(err, fs.ErrNotExist) {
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

// image describes a manifest to operators.
func (s *Service) image(repo string, m *manifest, tags []string, owners []Owner) (api.Image, error) {
	image := api.Image{Repository: repo, Digest: m.Digest.String(), Tags: tags}
	info, err := os.Stat(s.dir.manifestLinks(repo).entry(image.Digest))
	if err != nil {
		return image, err
	}
	image.PushedAt = info.ModTime().UTC().Truncate(time.Millisecond)
	if image.Platforms, err = s.platforms(repo, m); err != nil {
		return image, err
	}
	all, err := s.reachable(repo, image.Digest)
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

// Delete handles [api.DeleteImage]. The result has the tags that remain.
func (s *Service) Delete(ctx context.Context, req api.DeleteImageRequest) (api.Image, error) {
	name, err := parseName(req.Reference)
	if err != nil {
		return api.Image{}, err
	}
	if err := cmp.Or(checkAccess(name.repository, auth.AllowedApps(ctx)), checkWritable(name.repository)); err != nil {
		return api.Image{}, err
	}
	r, err := s.repository(ctx, name.repository)
	if err != nil {
		return api.Image{}, err
	}
	owners, err := s.visibleOwners(ctx)
	if err != nil {
		return api.Image{}, err
	}
	s.gcMu.RLock()
	defer s.gcMu.RUnlock()
	s.tagMu.Lock()
	defer s.tagMu.Unlock()
	m, err := s.findManifest(ctx, name)
	if errors.Is(err, api.NotFound) {
		err = api.Errorf(api.NotFound, "image %s not found; see `beckon image list`", name)
	}
	if err != nil {
		return api.Image{}, err
	}
	tags, err := r.tagsByDigest()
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
	image, err := s.image(r.name, m, remaining, owners[r.name][digest])
	if err != nil {
		return api.Image{}, storageError(err)
	}
	return image, s.moveTags(ctx, r, removed, "", api.Event{
		Kind: "image_removed", Subject: r.name,
		Message: fmt.Sprintf("untagged %s: %s", api.InternalImage(r.name, digest), strings.Join(removed, ", ")),
	})
}
