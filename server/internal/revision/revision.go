// Package revision stores app specs, encrypted, and the immutable revisions that
// are created from them.
package revision

import (
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/registry"
	"github.com/beckon-fleet/beckon/server/internal/secret"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// Revision describes a snapshot of an app. It contains no confidential values.
// Its JSON form is part of [Recovery] and must remain readable.
type Revision struct {
	ID        string            `json:"id"`
	AppID     string            `json:"app_id"`
	App       string            `json:"app"`
	Number    int64             `json:"number"`
	Digests   map[string]string `json:"digests"` // image digests by service
	Secrets   map[string]int64  `json:"secrets"` // versions by secret set; omits versions lost in a database restore
	CreatedBy string            `json:"created_by"`
	CreatedAt time.Time         `json:"created_at"`

	// Images holds the built, mirrored or pushed image of each service that has one,
	// as beckon.internal/REPOSITORY@DIGEST.
	Images    map[string]string   `json:"images,omitempty"`
	Platforms map[string][]string `json:"platforms,omitempty"` // platforms of each image in Images, by service
	BuildID   string              `json:"build_id,omitempty"`  // the build that produced Images
	Commits   []api.GitCommit     `json:"commits,omitempty"`   // git commits that the build fetched
	// BuiltOn is the ID of a node that built some of Images without being enabled as a
	// builder, and is therefore the only node that may run them. It is empty if any
	// node may run them.
	BuiltOn string `json:"built_on,omitempty"`

	FileConflicts   api.ConflictPolicy `json:"-"`
	ImageRevisionID string             `json:"-"` // ID of the revision whose images each node reuses
	Restored        int64              `json:"-"` // number of the revision that a rollback restored
	Succeeded       bool               `json:"-"` // whether a deploy succeeded on any node
	Partial         bool               `json:"-"` // whether its rollout to several nodes has not completed

	// These fields are derived from the spec by [Store.Create].
	Redacted   api.AppSpec `json:"-"` // redacted spec, before conversion by [Revision.ForNodes]
	SHA256     string      `json:"-"` // hex SHA-256 of the content that nodes receive
	HostAccess bool        `json:"-"` // whether the spec needs host access; see [api.AppSpec.HostAccess]
}

// Completed reports whether the revision succeeded and its rollout ran to the end.
func (r Revision) Completed() bool { return r.Succeeded && !r.Partial }

// IsEnvUpdate reports whether r only changes environment variables of an earlier
// revision.
func (r Revision) IsEnvUpdate() bool { return r.ImageRevisionID != "" && r.Restored == 0 }

// Store provides the operations that need encryption keys.
type Store struct{ vault *vault.Vault }

// NewStore returns a Store that keeps specs in v.
func NewStore(v *vault.Vault) *Store { return &Store{vault: v} }

// Create stores r with its complete spec and fills in the derived fields. The
// caller must retain the secret versions in r.Secrets with [secret.Service.Pin] or
// [secret.Service.PinVersions], using r.ID as the owner.
func (s *Store) Create(tx *store.Tx, r *Revision, spec api.AppSpec) (err error) {
	r.Redacted, r.HostAccess = spec.Redact(), len(spec.HostAccess()) > 0
	if r.SHA256, err = s.PutSpec(tx, r.ID, r.App, r.ForNodes(spec)); err != nil {
		return err
	}
	if hasServerSettings(spec) {
		if _, err := s.PutSpec(tx, authoredOwner(r.ID), r.App, spec); err != nil {
			return err
		}
	}
	_, err = tx.Exec(`
		INSERT INTO revisions (id, app_id, number, spec, sha256, host_access, digests, secrets,
			file_conflicts, images_from, restored_revision, succeeded, created_by, created_at,
			images, platforms, build_id, commits, built_on)
		VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17, $18, $19)`,
		r.ID, r.AppID, r.Number, store.JSON(r.Redacted), r.SHA256, r.HostAccess,
		store.JSON(r.Digests), store.JSON(r.Secrets), r.FileConflicts, r.ImageRevisionID, r.Restored,
		r.Succeeded, r.CreatedBy, r.CreatedAt.UnixMilli(),
		store.JSON(r.Images), store.JSON(r.Platforms), r.BuildID, store.JSON(r.Commits), r.BuiltOn)
	if err != nil {
		return fmt.Errorf("store revision: %w", err)
	}
	return r.retainImages(tx)
}

const selectRevisions = `
	SELECT r.id, r.app_id, a.name, r.number, r.spec, r.sha256, r.host_access, r.digests, r.secrets,
		r.file_conflicts, r.images_from, r.restored_revision, r.succeeded, r.created_by, r.created_at,
		r.images, r.platforms, r.build_id, r.commits, r.built_on,
		EXISTS (SELECT 1 FROM rollouts o WHERE o.version_id = r.id AND o.undoes = 0
			AND (o.state = 'rolled_back' OR o.size > 1 AND o.state <> 'completed'))
	FROM revisions r JOIN apps a ON a.id = r.app_id `

func scan(row store.Scanner) (r Revision, err error) {
	var created int64
	err = row.Scan(&r.ID, &r.AppID, &r.App, &r.Number, store.JSON(&r.Redacted), &r.SHA256,
		&r.HostAccess, store.JSON(&r.Digests), store.JSON(&r.Secrets), &r.FileConflicts,
		&r.ImageRevisionID, &r.Restored, &r.Succeeded, &r.CreatedBy, &created,
		store.JSON(&r.Images), store.JSON(&r.Platforms), &r.BuildID, store.JSON(&r.Commits),
		&r.BuiltOn, &r.Partial)
	r.CreatedAt = time.UnixMilli(created).UTC()
	return r, err
}

// Get returns the revision with the given ID, or [api.NotFound].
func Get(tx *store.Tx, id string) (Revision, error) {
	r, err := scan(tx.QueryRow(selectRevisions+`WHERE r.id = $1`, id))
	if errors.Is(err, sql.ErrNoRows) {
		return Revision{}, api.Errorf(api.NotFound, "revision %q not found", id)
	}
	return r, err
}

// History is the retained revisions of an app, newest first.
type History []Revision

// List returns the history of an app.
func List(tx *store.Tx, appID string) (History, error) {
	rows, err := tx.Query(selectRevisions+`WHERE r.app_id = $1 ORDER BY r.number DESC`, appID)
	if err != nil {
		return nil, fmt.Errorf("list revisions: %w", err)
	}
	return store.Collect(rows, scan)
}

// Newest returns the newest revision that satisfies match.
func (h History) Newest(match func(Revision) bool) (Revision, bool) {
	if i := slices.IndexFunc(h, match); i >= 0 {
		return h[i], true
	}
	return Revision{}, false
}

// Number returns the revision with the given number.
func (h History) Number(number int64) (Revision, bool) {
	return h.Newest(func(r Revision) bool { return r.Number == number })
}

// Previous returns the default target of a rollback: the newest completed
// revision other than the latest. If the latest is a completed rollback to that
// revision, restoring it again would change nothing, so the search continues.
func (h History) Previous() (Revision, bool) {
	if len(h) == 0 {
		return Revision{}, false
	}
	current := h[0]
	for _, r := range h[1:] {
		if current.Completed() && current.Restored == r.Number {
			current = r
		} else if r.Completed() {
			return r, true
		}
	}
	return Revision{}, false
}

// MarkSucceeded records that a revision was deployed successfully on a node.
func MarkSucceeded(tx *store.Tx, id string) error {
	_, err := tx.Exec(`UPDATE revisions SET succeeded = TRUE WHERE id = $1 AND NOT succeeded`, id)
	return err
}

// Prune deletes an app's revisions, except for the last [api.RetainedRevisions],
// the default target of a rollback, and those whose IDs are in inUse.
func Prune(tx *store.Tx, appID string, inUse []string) error {
	history, err := List(tx, appID)
	if err != nil || len(history) <= api.RetainedRevisions {
		return err
	}
	rollbackTarget, _ := history.Previous()
	return deleteEach(tx, slices.DeleteFunc(history[api.RetainedRevisions:], func(r Revision) bool {
		return r.ID == rollbackTarget.ID || slices.Contains(inUse, r.ID)
	}))
}

// DeleteAll deletes an app's spec and all its revisions.
func DeleteAll(tx *store.Tx, appID string) error {
	history, err := List(tx, appID)
	if err != nil {
		return err
	}
	if err := deleteEach(tx, history); err != nil {
		return err
	}
	return DeleteSpec(tx, appID)
}

func deleteEach(tx *store.Tx, revisions History) error {
	for _, r := range revisions {
		if _, err := tx.Exec(`DELETE FROM revisions WHERE id = $1`, r.ID); err != nil {
			return fmt.Errorf("delete revision: %w", err)
		}
		for _, owner := range []string{r.ID, authoredOwner(r.ID)} {
			if err := DeleteSpec(tx, owner); err != nil {
				return err
			}
		}
		if err := registry.Release(tx, r.ID); err != nil {
			return err
		}
		if err := secret.Unpin(tx, r.ID); err != nil {
			return err
		}
	}
	return nil
}
