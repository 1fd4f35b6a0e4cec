package git

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"

	"github.com/go-git/go-git/v5/plumbing"
	"github.com/go-git/go-git/v5/plumbing/format/config"

	"github.com/beckon-fleet/beckon/api"
)

const (
	maxSubmodules      = 100 // including nested ones, so that a cycle cannot recurse forever
	maxGitmodulesBytes = 256 << 10
)

// submodule is a submodule's directory in the checkout and its pinned commit.
type submodule struct {
	dir    string
	commit plumbing.Hash
}

// fetchSubmodules fetches the submodules of the repository that is checked out in
// dir. Each uses the credential that matches its own URL.
func (f *fetcher) fetchSubmodules(ctx context.Context, parent location, dir string, submodules []submodule) error {
	if len(submodules) == 0 {
		return nil
	}
	if f.submoduleCount += len(submodules); f.submoduleCount > maxSubmodules {
		return tooLargeError(parent, "it has more than %d submodules", maxSubmodules)
	}
	settings, err := f.readGitmodules(dir)
	if err != nil {
		return api.Errorf(api.Invalid, "%s has an invalid .gitmodules file", parent)
	}
	for _, s := range submodules {
		options, ok := settings[s.dir]
		if !ok {
			f.checkout.Warnings = append(f.checkout.Warnings,
				fmt.Sprintf("submodule %.200q is empty because .gitmodules does not list it", s.dir))
		}
		if !ok || options.Get("update") == "none" {
			continue
		}
		l, err := parent.resolve(options.Get("url"))
		if err == nil {
			_, err = f.fetch(ctx, l, s.commit.String(), s.dir)
		}
		if e, ok := errors.AsType[*api.Error](err); ok {
			return api.Errorf(api.Invalid, "submodule %.200q: %s", s.dir, e.Detail)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// readGitmodules returns the settings of each submodule by its path in the checkout.
func (f *fetcher) readGitmodules(dir string) (map[string]config.Options, error) {
	settings := map[string]config.Options{}
	file, err := f.checkout.root.Open(path.Join(dir, ".gitmodules"))
	if errors.Is(err, fs.ErrNotExist) {
		return settings, nil
	}
	if err != nil {
		return nil, err
	}
	defer file.Close()
	parsed := config.New()
	if err := config.NewDecoder(io.LimitReader(file, maxGitmodulesBytes)).Decode(parsed); err != nil {
		return nil, err
	}
	for _, section := range parsed.Section("submodule").Subsections {
		settings[path.Join(dir, section.Option("path"))] = section.Options
	}
	return settings, nil
}
