// Package git fetches repositories and stores their credentials.
//
// Repositories and their hosts are untrusted. The package runs no git binary and
// reads none of the server's git or SSH configuration. A checkout contains only
// the files of one commit, without .git. See docs/git.md.
package git

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// Limits bound one fetch, including its submodules.
type Limits struct {
	Timeout       time.Duration
	DownloadBytes int64 // compressed data received
	TotalBytes    int64 // uncompressed objects; also limits the size of the checkout
	ObjectBytes   int64 // one file or other object, which must fit in memory
	Objects       int64 // objects received; also limits the entries in the checkout
}

func defaultLimits() Limits {
	return Limits{
		Timeout: 10 * time.Minute, DownloadBytes: 1 << 30, TotalBytes: 2 << 30, ObjectBytes: 128 << 20,
		Objects: 500_000,
	}
}

// Config holds the dependencies of a [Service].
type Config struct {
	Store  *store.Store
	Vault  *vault.Vault
	Dir    string // holds checkouts; created on first use
	Limits Limits // the zero value selects the defaults
}

// Service fetches repositories. It is safe for concurrent use.
type Service struct {
	store     *store.Store
	vault     *vault.Vault
	dir       string
	limits    Limits
	transport *http.Transport
	unpackSem chan struct{} // semaphore for unpacking a packfile, which needs the most memory
}

// New returns a Service. It does no I/O.
func New(cfg Config) *Service {
	return &Service{
		store: cfg.Store, vault: cfg.Vault, dir: cfg.Dir, limits: cmp.Or(cfg.Limits, defaultLimits()),
		transport: newTransport(), unpackSem: make(chan struct{}, 1),
	}
}

// Start deletes the checkouts that a previous process left behind.
func (s *Service) Start() error {
	if err := os.RemoveAll(s.dir); err != nil {
		return fmt.Errorf("remove old checkouts: %w", err)
	}
	return nil
}

// A Checkout holds the files of a commit and its submodules. Its symbolic links
// can point anywhere, so paths must be checked with [Checkout.Path].
type Checkout struct {
	Dir      string // absolute path without symbolic links
	Commit   api.GitCommit
	Warnings []string
	root     *os.Root
}

// Close deletes the checkout.
func (c *Checkout) Close() error {
	return errors.Join(c.root.Close(), os.RemoveAll(filepath.Dir(c.Dir)))
}

// Path returns the absolute path of a file, given its path in the repository. The
// file need not exist. It fails if the path leads out of the repository.
func (c *Checkout) Path(name string) (string, error) {
	name = filepath.Clean(name)
	if _, err := c.root.Stat(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", api.Errorf(api.Invalid, "%.200q is not a path inside the repository", name)
	}
	return filepath.Join(c.Dir, name), nil
}

// Subdir is like [Checkout.Path] for a directory that must exist.
func (c *Checkout) Subdir(name string) (string, error) {
	dir, err := c.Path(name)
	if err != nil {
		return "", err
	}
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return "", api.Errorf(api.Invalid, "%s has no directory %q at commit %.12s; check the part after the colon "+
			"in URL#REF:DIR", c.Commit.URL, name, c.Commit.Hash)
	}
	return dir, nil
}

// Fetch checks out a branch, tag or commit, or the default branch if ref is empty,
// with the credentials that the named app may use. It reports progress to log. The
// caller must close the result.
//
// Problems with the repository or its host are [api.Invalid] errors, which contain
// neither credentials nor anything that an HTTP server sent.
func (s *Service) Fetch(ctx context.Context, app, url, ref string, log func(string)) (*Checkout, error) {
	loc, err := parseLocation(url)
	if err != nil {
		return nil, err
	}
	c, err := s.newCheckout()
	if err != nil {
		return nil, fmt.Errorf("create checkout: %w", err)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, s.limits.Timeout, api.Errorf(api.Invalid,
		"fetching %s took longer than %s; check the server's connection to the git host", loc, s.limits.Timeout))
	defer cancel()
	f := &fetcher{Service: s, app: app, log: log, checkout: c}
	if c.Commit, err = f.fetch(ctx, loc, ref, "."); err != nil {
		err = cmp.Or(context.Cause(ctx), err)
		return nil, errors.Join(err, c.Close())
	}
	c.Commit.URL = url
	if len(f.lfsPointers) > 0 {
		c.Warnings = append(c.Warnings, fmt.Sprintf("Git LFS is not supported: %d files in %s, such as %.200q, "+
			"are pointers instead of their content; commit them without LFS or deploy from a local directory",
			len(f.lfsPointers), loc, f.lfsPointers[0]))
	}
	return c, nil
}

// newCheckout creates an empty checkout. Its parent directory, which is private,
// holds packfiles during the fetch.
func (s *Service) newCheckout() (*Checkout, error) {
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return nil, err
	}
	base, err := filepath.Abs(s.dir)
	if err == nil {
		base, err = filepath.EvalSymlinks(base)
	}
	if err != nil {
		return nil, err
	}
	parent, err := os.MkdirTemp(base, "")
	if err != nil {
		return nil, err
	}
	c := &Checkout{Dir: filepath.Join(parent, "repository")}
	if err = errors.Join(os.Mkdir(c.Dir, dirMode), os.Chmod(c.Dir, dirMode)); err == nil {
		c.root, err = os.OpenRoot(c.Dir)
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(parent))
	}
	return c, nil
}
