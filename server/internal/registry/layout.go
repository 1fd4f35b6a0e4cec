package registry

import (
	"context"
	"errors"
	"path"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/blob"
)

// The functions in this file return the names of objects in the storage layout of
// CNCF Distribution. Their arguments must have been validated.
//
// Each blob is stored once. A repository contains a blob or manifest if it has
// a link to it. The modification time of the link is the time of the last use.
const (
	blobsDir        = "docker/registry/v2/blobs/sha256"
	repositoriesDir = "docker/registry/v2/repositories"

	// These are relative to a repository.
	layersDir    = "_layers/sha256"
	revisionsDir = "_manifests/revisions/sha256"
	tagsDir      = "_manifests/tags"
	uploadsDir   = "_uploads"
)

func hexOf(digest string) string { return strings.TrimPrefix(digest, "sha256:") }

func blobDir(digest string) string { return path.Join(blobsDir, hexOf(digest)[:2], hexOf(digest)) }

func blobData(digest string) string { return blobDir(digest) + "/data" }

func repositoryDir(repo string) string { return path.Join(repositoriesDir, repo) }

func tagDir(repo, tag string) string { return path.Join(repositoriesDir, repo, tagsDir, tag) }

func tagLink(repo, tag string) string { return tagDir(repo, tag) + "/current/link" }

// adminLink names the object that holds the last digest that an admin pushed to a tag.
// It is not part of Distribution's layout.
func adminLink(repo, tag string) string { return tagDir(repo, tag) + "/admin" }

func uploadDir(repo, id string) string { return path.Join(repositoriesDir, repo, uploadsDir, id) }

// linkDir is a directory with a subdirectory for each linked digest.
type linkDir string

// blobLinks returns the directory of a repository's links to layers and image configs.
func blobLinks(repo string) linkDir { return linkDir(path.Join(repositoriesDir, repo, layersDir)) }

// manifestLinks returns the directory of a repository's manifests and indexes.
func manifestLinks(repo string) linkDir {
	return linkDir(path.Join(repositoriesDir, repo, revisionsDir))
}

func (d linkDir) entry(digest string) string { return path.Join(string(d), hexOf(digest)) }

func (d linkDir) link(digest string) string { return d.entry(digest) + "/link" }

// pushedAt names the object that holds the time of a manifest's last push.
func (d linkDir) pushedAt(digest string) string { return d.entry(digest) + "/pushedat" }

// listing describes the objects of one repository.
type listing struct {
	blobs, manifests map[string]time.Time // time of the last use, by digest
	tags             map[string]bool
	uploads          map[string]int64 // size in bytes, by ID
}

// listRepositories returns a map from repository name to listing, for the repository
// named root and those nested under it. An empty root lists all repositories.
func (s *Service) listRepositories(ctx context.Context, root string) (map[string]listing, error) {
	objects, err := s.cfg.Storage.List(ctx, repositoryDir(root))
	repos := map[string]listing{}
	for _, o := range objects {
		// No component of a repository name starts with an underscore.
		repo, rest, ok := strings.Cut(strings.TrimPrefix(o.Name, repositoriesDir+"/"), "/_")
		if !ok {
			continue
		}
		if _, known := repos[repo]; !known {
			if validateRepository(repo) != nil {
				continue
			}
			repos[repo] = listing{map[string]time.Time{}, map[string]time.Time{}, map[string]bool{}, map[string]int64{}}
		}
		repos[repo].add("_"+rest, o)
	}
	return repos, storageError(err)
}

// add adds an object, whose name is relative to the repository.
func (l listing) add(name string, o blob.Object) {
	split := func(dir string) (entry, file string) {
		if rest, ok := strings.CutPrefix(name, dir+"/"); ok {
			entry, file, _ = strings.Cut(rest, "/")
		}
		return entry, file
	}
	if hex, file := split(layersDir); file == "link" && blob.ValidDigest(hex) {
		l.blobs["sha256:"+hex] = o.ModTime
	} else if hex, file := split(revisionsDir); file == "link" && blob.ValidDigest(hex) {
		l.manifests["sha256:"+hex] = o.ModTime
	} else if tag, file := split(tagsDir); file == "current/link" && tagPattern.MatchString(tag) {
		l.tags[tag] = true
	} else if id, file := split(uploadsDir); file == uploadStateFile {
		l.uploads[id] += 0 // list the upload even if it has no data yet
	} else if id != "" {
		l.uploads[id] += o.Size
	}
}

// HasContent reports whether the registry in storage has a repository. It returns
// false if storage cannot be read.
func HasContent(ctx context.Context, storage blob.Bucket) bool {
	objects, _ := storage.List(ctx, repositoriesDir) // empty on failure
	return len(objects) > 0
}

// blobSizes returns the size in bytes of every stored blob, by digest.
func (s *Service) blobSizes(ctx context.Context) (map[string]int64, error) {
	objects, err := s.cfg.Storage.List(ctx, blobsDir)
	sizes := map[string]int64{}
	for _, o := range objects {
		if digest := "sha256:" + path.Base(path.Dir(o.Name)); api.ValidDigest(digest) && o.Name == blobData(digest) {
			sizes[digest] = o.Size
		}
	}
	return sizes, err
}

// errMissing reports that content is missing or corrupt.
var errMissing = blob.ErrCorrupt

func ignoreMissing(err error) error {
	if errors.Is(err, errMissing) {
		return nil
	}
	return err
}
