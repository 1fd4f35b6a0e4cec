package registry

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// layout locates files in a directory that has Distribution's storage layout.
// Distribution's API exposes neither modification times nor uploads, which
// garbage collection needs. Arguments must have been validated.
//
// Each blob is stored once. A repository contains a blob or manifest if it has
// a link to it. The modification time of the link is the time of the last use.
type layout string

func (l layout) path(elem ...string) string {
	return filepath.Join(string(l), "docker", "registry", "v2", filepath.Join(elem...))
}

func hexOf(digest string) string { return strings.TrimPrefix(digest, "sha256:") }

func (l layout) blobDir(digest string) string {
	return l.path("blobs", "sha256", hexOf(digest)[:2], hexOf(digest))
}

func (l layout) blob(digest string) string { return filepath.Join(l.blobDir(digest), "data") }

func (l layout) repository(repo string) string { return l.path("repositories", repo) }

// blobLinks returns the directory of a repository's layers and configurations.
func (l layout) blobLinks(repo string) linkDir {
	return linkDir(l.path("repositories", repo, "_layers", "sha256"))
}

// manifestLinks returns the directory of a repository's manifests and indexes.
func (l layout) manifestLinks(repo string) linkDir {
	return linkDir(l.path("repositories", repo, "_manifests", "revisions", "sha256"))
}

func (l layout) uploads(repo string) string { return l.path("repositories", repo, "_uploads") }

func (l layout) upload(repo, id string) string { return filepath.Join(l.uploads(repo), id) }

func (l layout) uploadData(repo, id string) string { return filepath.Join(l.upload(repo, id), "data") }

// repositories returns the names of all repositories, sorted. Unlike
// Distribution's catalog, it includes those that have no manifest yet.
func (l layout) repositories() ([]string, error) {
	var names []string
	err := fs.WalkDir(os.DirFS(l.path("repositories")), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() || !strings.HasPrefix(entry.Name(), "_") {
			return ignoreNotExist(err)
		}
		if name := filepath.ToSlash(filepath.Dir(path)); validateRepository(name) == nil {
			names = append(names, name)
		}
		return fs.SkipDir
	})
	slices.Sort(names)
	return slices.Compact(names), err
}

// HasContent reports whether the registry in a data directory has a repository.
func HasContent(dataDir string) bool {
	entries, _ := os.ReadDir(layout(filepath.Join(dataDir, DirName)).path("repositories")) // empty on failure
	return len(entries) > 0
}

// blobSizes returns the size in bytes of every stored blob, by digest.
func (l layout) blobSizes() (map[string]int64, error) {
	prefixes, err := os.ReadDir(l.path("blobs", "sha256"))
	if ignoreNotExist(err) != nil {
		return nil, err
	}
	sizes := map[string]int64{}
	for _, prefix := range prefixes {
		if !prefix.IsDir() {
			continue
		}
		digests, err := listDigests(l.path("blobs", "sha256", prefix.Name()))
		if err != nil {
			return nil, err
		}
		for _, digest := range digests {
			info, err := os.Stat(l.blob(digest))
			if ignoreNotExist(err) != nil {
				return nil, err
			}
			if sizes[digest] = 0; err == nil {
				sizes[digest] = info.Size()
			}
		}
	}
	return sizes, nil
}

// linkDir is a directory with a subdirectory for each linked digest.
type linkDir string

func (d linkDir) entry(digest string) string { return filepath.Join(string(d), hexOf(digest)) }

func (d linkDir) link(digest string) string { return filepath.Join(d.entry(digest), "link") }

func (d linkDir) digests() ([]string, error) { return listDigests(string(d)) }

// listDigests returns the digests after which the entries of dir are named.
func listDigests(dir string) (digests []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		if digest := "sha256:" + entry.Name(); api.ValidDigest(digest) {
			digests = append(digests, digest)
		}
	}
	return digests, ignoreNotExist(err)
}

func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
