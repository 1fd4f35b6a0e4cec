package git

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/object"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp/capability"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp/sideband"

	"github.com/beckon-fleet/beckon/api"
)

// maxAdvertisementBytes bounds a repository's list of refs.
const maxAdvertisementBytes = 64 << 20

// session is a connection to git-upload-pack on a host.
type session interface {
	AdvertisedReferencesContext(context.Context) (*packp.AdvRefs, error)
	UploadPack(context.Context, *packp.UploadPackRequest) (*packp.UploadPackResponse, error)
	io.Closer
}

// fetcher holds the state of one [Service.Fetch].
type fetcher struct {
	*Service
	app      string
	log      func(string)
	checkout *Checkout

	// Totals so far, to compare with the limits.
	downloadedBytes, writtenBytes, writtenEntries int64
	submoduleCount                                int

	lfsPointers []string
}

// fetch writes the files of a ref and its submodules to dir in the checkout.
func (f *fetcher) fetch(ctx context.Context, l location, ref, dir string) (commit api.GitCommit, err error) {
	f.log("Fetching " + api.GitSource{URL: l.String(), Ref: ref}.String())
	packPath := filepath.Join(filepath.Dir(f.checkout.Dir), "pack")
	t, err := f.download(ctx, l, ref, packPath)
	if err != nil {
		return commit, err
	}
	commit = api.GitCommit{Ref: t.ref, Hash: t.commit.String()}
	submodules, err := f.unpack(ctx, l, packPath, &commit, dir)
	if err = errors.Join(err, os.Remove(packPath)); err != nil {
		return commit, err
	}
	f.log(fmt.Sprintf("Checked out %.12s %s", commit.Hash, commit.Subject))
	return commit, f.fetchSubmodules(ctx, l, dir, submodules)
}

// download stores a packfile that contains ref at packPath.
func (f *fetcher) download(ctx context.Context, l location, ref, packPath string) (t target, err error) {
	c, err := f.findCredential(ctx, f.app, l)
	if err != nil {
		return t, err
	}
	// fetchPack enforces the download limit. This looser limit also bounds the
	// protocol's overhead.
	var s session
	if maxBytes := f.limits.DownloadBytes + maxAdvertisementBytes; l.scheme == "ssh" {
		s, err = openSSH(ctx, l, c, maxBytes)
	} else {
		s, err = openHTTP(f.transport, l, c, maxBytes)
	}
	if err != nil {
		return t, explainFetchError(err, l, c)
	}
	defer s.Close()
	refs, err := s.AdvertisedReferencesContext(ctx)
	if err != nil {
		return t, explainFetchError(err, l, c)
	}
	if t, err = findTarget(refs, l, ref); err != nil {
		return t, err
	}
	err = f.fetchPack(ctx, s, l, newUploadPackRequest(refs, t), packPath)
	switch {
	case err == nil, errors.As(err, new(*fs.PathError)): // success, or a local file system error
		return t, err
	case strings.Contains(err.Error(), "not our ref"):
		return t, missingCommitError(l, t.commit)
	}
	return t, explainFetchError(err, l, c)
}

// target is the result of resolving a ref in the remote repository.
type target struct {
	ref    string        // full name; empty for a commit hash or a detached HEAD
	want   plumbing.Hash // object to request: the commit or its annotated tag
	commit plumbing.Hash
}

// findTarget resolves a ref. As in git clone, a branch takes precedence over a tag.
func findTarget(refs *packp.AdvRefs, l location, ref string) (t target, err error) {
	switch {
	case plumbing.IsHash(ref):
		return target{want: plumbing.NewHash(ref), commit: plumbing.NewHash(ref)}, nil
	case (ref == "" || ref == "HEAD") && refs.Head == nil:
		return t, api.Errorf(api.Invalid, "%s has no default branch; name a branch with URL#BRANCH", l)
	case ref == "" || ref == "HEAD":
		t = target{want: *refs.Head, commit: *refs.Head}
		for _, symref := range refs.Capabilities.Get(capability.SymRef) {
			if name, ok := strings.CutPrefix(symref, "HEAD:"); ok {
				t.ref = printable(name)
			}
		}
		return t, nil
	}
	for _, name := range RefNames(ref) {
		if hash, ok := refs.References[name]; ok {
			t = target{ref: name, want: hash, commit: hash}
			if peeled, ok := refs.Peeled[name]; ok {
				t.commit = peeled
			}
			return t, nil
		}
	}
	return t, api.Errorf(api.Invalid,
		"%s has no branch or tag %q; push it, or use the full 40-digit hash of a commit", l, ref)
}

// RefNames returns the full names that a ref can stand for, in order of precedence.
func RefNames(ref string) []string { return []string{ref, "refs/heads/" + ref, "refs/tags/" + ref} }

func missingCommitError(l location, hash plumbing.Hash) error {
	return api.Errorf(api.Invalid, "%s has no commit %s on any branch or tag; push it first", l, hash)
}

// newUploadPackRequest asks for the target without its history. If no ref points to the
// target and the host does not serve such commits, it asks for all branches and tags instead.
func newUploadPackRequest(refs *packp.AdvRefs, t target) *packp.UploadPackRequest {
	req := packp.NewUploadPackRequestFromCapabilities(refs.Capabilities)
	req.Capabilities.Delete(capability.ThinPack)
	// Azure DevOps requires multi_ack_detailed, so request it instead of multi_ack.
	// Neither affects a first fetch. Set fails only for capabilities that take arguments.
	req.Capabilities.Delete(capability.MultiACK)
	_ = req.Capabilities.Set(capability.MultiACKDetailed)
	advertised := slices.Contains(slices.Collect(maps.Values(refs.References)), t.want) ||
		refs.Head != nil && *refs.Head == t.want
	if !advertised && !refs.Capabilities.Supports(capability.AllowReachableSHA1InWant) {
		for name, hash := range refs.References {
			if ref := plumbing.ReferenceName(name); ref.IsBranch() || ref.IsTag() {
				req.Wants = append(req.Wants, hash)
			}
		}
		return req
	}
	req.Wants = []plumbing.Hash{t.want}
	if refs.Capabilities.Supports(capability.Shallow) {
		req.Depth = packp.DepthCommits(1)
		_ = req.Capabilities.Set(capability.Shallow)
	}
	return req
}

func (f *fetcher) fetchPack(
	ctx context.Context, s session, l location, req *packp.UploadPackRequest, packPath string,
) error {
	_ = req.Capabilities.Set(capability.NoProgress)
	res, err := s.UploadPack(ctx, req)
	if err != nil {
		return err
	}
	defer res.Close()
	var pack io.Reader = res
	if req.Capabilities.Supports(capability.Sideband64k) || req.Capabilities.Supports(capability.Sideband) {
		pack = sideband.NewDemuxer(sideband.Sideband64k, res)
	}
	file, err := os.Create(packPath)
	if err != nil {
		return err
	}
	n, err := io.Copy(file, io.LimitReader(pack, f.limits.DownloadBytes-f.downloadedBytes+1))
	if f.downloadedBytes += n; f.downloadedBytes > f.limits.DownloadBytes {
		err = tooLargeError(l, "the download exceeds %d MiB", f.limits.DownloadBytes>>20)
	}
	return errors.Join(err, file.Close())
}

// unpack writes the files of a commit to dir and sets the commit's subject.
func (f *fetcher) unpack(
	ctx context.Context, l location, packPath string, commit *api.GitCommit, dir string,
) ([]submodule, error) {
	select {
	case f.unpackSem <- struct{}{}:
		defer func() { <-f.unpackSem }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	pack, err := openPack(ctx, packPath, l, f.limits)
	if err != nil {
		return nil, err
	}
	defer pack.Close()
	hash := plumbing.NewHash(commit.Hash)
	var decoded object.Commit
	if encoded, err := pack.Get(hash); err != nil || decoded.Decode(encoded) != nil {
		return nil, missingCommitError(l, hash)
	}
	subject, _, _ := strings.Cut(decoded.Message, "\n")
	commit.Subject = printable(subject)
	w := &treeWriter{fetcher: f, pack: pack, location: l}
	if err := w.writeTree(ctx, decoded.TreeHash, dir); err != nil {
		return nil, err
	}
	return w.submodules, nil
}

// printable makes text from a repository safe to store and to show in a terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return -1
		}
		return r
	}, api.Truncate(text, 200))
}
