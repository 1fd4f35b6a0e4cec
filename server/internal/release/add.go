package release

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Add implements [api.AddAgentBinary]. Adding a binary again repairs its stored
// copy. If that binary was bundled (installed along with the server), it then counts
// as uploaded and is no longer pruned. A rejected upload leaves nothing in storage.
func (s *Service) Add(
	ctx context.Context, body io.Reader, req api.AddAgentBinaryRequest,
) (res api.AddAgentBinaryResponse, err error) {
	ctx = context.WithoutCancel(ctx) // an early disconnect appears as an incomplete body
	wantSHA256, err := api.ParseDigest(req.Digest)
	if err == nil && req.Version != "" {
		req.Version, err = api.ParseVersion(req.Version)
	}
	if err != nil {
		return res, err
	}
	w, err := s.cfg.Blobs.Create(ctx, blob.Releases)
	if err != nil {
		return res, store.UploadError(err)
	}
	defer w.Close()
	if _, err := blob.Receive(w, body, api.MaxAgentBinary, wantSHA256); err != nil {
		return res, store.UploadError(err)
	}
	err = s.withLock(ctx, func(ctx context.Context) error {
		res, err = s.commit(ctx, w, req)
		return err
	})
	return res, err
}

// commit stores the blob and the rows of an uploaded binary.
func (s *Service) commit(
	ctx context.Context, w blob.Writer, req api.AddAgentBinaryRequest,
) (res api.AddAgentBinaryResponse, err error) {
	d, err := w.Commit()
	if err != nil {
		return res, store.UploadError(err)
	}
	b, version, err := s.identify(ctx, d, req.Version)
	if err == nil {
		err = s.cfg.Store.Mutate(ctx, func(tx *store.Tx) (err error) {
			res.Binary = b
			if res.Created, err = insert(tx, version, b, false); err != nil {
				return err
			}
			tx.AddAuditNote(fmt.Sprintf("release %s for %s, sha256 %s", version, b.Platform(), b.SHA256))
			res.Release, err = s.get(tx, version)
			return err
		})
	}
	if err != nil {
		s.discard(ctx, api.AgentBinary{SHA256: d.SHA256})
	}
	return res, err
}

// identify returns the platform and version of an uploaded blob. claimed is the
// version in the request, if any.
func (s *Service) identify(
	ctx context.Context, d blob.Descriptor, claimed string,
) (b api.AgentBinary, version string, err error) {
	content, err := s.cfg.Blobs.Open(ctx, blob.Releases, d)
	if err != nil {
		return b, "", err
	}
	defer content.Close()
	arch, stamped, err := inspect(readerAt{content}, d.Size)
	switch {
	case err != nil:
		return b, "", err
	case stamped == "" && claimed == "":
		return b, "", api.Errorf(api.Invalid, "the binary has no version stamp; "+
			"pass the version that it reports with --version, or build it with `make build`")
	case stamped != "" && claimed != "" && stamped != claimed:
		return b, "", api.Errorf(api.Invalid, "the binary has version %s, not %s", stamped, claimed)
	}
	version, err = api.ParseVersion(cmp.Or(stamped, claimed))
	return api.AgentBinary{OS: "linux", Arch: arch, SHA256: d.SHA256, SizeBytes: d.Size}, version, err
}

// insert adds a binary to a release, creating the release if necessary, and reports
// whether the binary is new. It returns [api.Conflict] if the release has a different
// binary for the platform, unless both binaries are bundled with the server, as happens
// when a development build is rebuilt.
func insert(tx *store.Tx, version string, b api.AgentBinary, bundled bool) (created bool, err error) {
	var id, oldSHA256 string
	err = tx.QueryRow(`
		INSERT INTO releases (id, version, created_at) VALUES ($1, $2, $3)
		ON CONFLICT (version) DO UPDATE SET version = excluded.version RETURNING id`,
		tx.NewID("rel"), version, tx.Now.UnixMilli()).Scan(&id)
	if err != nil {
		return false, fmt.Errorf("store release: %w", err)
	}
	wasBundled := true
	err = tx.QueryRow(`SELECT sha256, bundled FROM release_binaries WHERE release_id = $1 AND os = $2 AND arch = $3`,
		id, b.OS, b.Arch).Scan(&oldSHA256, &wasBundled)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return false, fmt.Errorf("find binary: %w", err)
	}
	bundled = bundled && wasBundled
	if oldSHA256 != "" && oldSHA256 != b.SHA256 && !bundled {
		return false, api.Errorf(api.Conflict, "release %s already has a different binary for %s (sha256 %s); "+
			"use a new version, or remove the release first", version, b.Platform(), oldSHA256)
	}
	_, err = tx.Exec(`
		INSERT INTO release_binaries (release_id, os, arch, sha256, size_bytes, bundled)
		VALUES ($1, $2, $3, $4, $5, $6)
		ON CONFLICT (release_id, os, arch) DO UPDATE SET sha256 = $4, size_bytes = $5, bundled = $6`,
		id, b.OS, b.Arch, b.SHA256, b.SizeBytes, bundled)
	if err != nil {
		return false, fmt.Errorf("store binary: %w", err)
	}
	if oldSHA256 == b.SHA256 {
		return false, nil
	}
	return true, event.Record(tx, api.Event{
		Kind: "release_binary_added", Subject: version, Message: b.Platform() + ", sha256 " + b.SHA256,
	})
}
