package registry

import (
	"fmt"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// Owner is a revision or build that needs images.
type Owner struct {
	ID    string // unique among owners of all kinds
	App   string // app name; tokens that are limited to other apps do not see the label
	Label string // shown in [api.Image.UsedBy], such as "shop revision 4"
}

// Retain protects images and everything they refer to from garbage collection
// until [Release]. Images that the owner already retains stay retained. Retain is
// idempotent and ignores references to other registries.
//
// It does not check that an image exists. The image must have been stored or
// resolved within [gracePeriod], or be retained by another owner.
func Retain(tx *store.Tx, owner Owner, images ...string) error {
	for _, image := range images {
		if !api.IsInternalImage(image) {
			continue
		}
		name, err := parseName(image)
		if err != nil {
			return err
		}
		if name.digest == "" {
			return fmt.Errorf("retain %s: the reference has no digest", image)
		}
		_, err = tx.Exec(`
			INSERT INTO registry_references (owner, repository, digest, app, label) VALUES ($1, $2, $3, $4, $5)
			ON CONFLICT (owner, repository, digest) DO NOTHING`,
			owner.ID, name.repository, name.digest, owner.App, owner.Label)
		if err != nil {
			return fmt.Errorf("retain image: %w", err)
		}
	}
	return nil
}

// Release undoes [Retain] for the owners with the given IDs. Unknown IDs are ignored.
func Release(tx *store.Tx, ownerIDs ...string) error {
	for _, id := range ownerIDs {
		if _, err := tx.Exec(`DELETE FROM registry_references WHERE owner = $1`, id); err != nil {
			return fmt.Errorf("release images: %w", err)
		}
	}
	return nil
}

// retained holds the owners of images, by repository and digest.
type retained map[string]map[string][]Owner

func loadRetained(tx *store.Tx) (retained, error) {
	rows, err := tx.Query(`SELECT repository, digest, owner, app, label FROM registry_references`)
	if err != nil {
		return nil, fmt.Errorf("list retained images: %w", err)
	}
	all := retained{}
	for rows.Next() {
		var repo, digest string
		var owner Owner
		if err := rows.Scan(&repo, &digest, &owner.ID, &owner.App, &owner.Label); err != nil {
			return nil, fmt.Errorf("list retained images: %w", err)
		}
		if all[repo] == nil {
			all[repo] = map[string][]Owner{}
		}
		all[repo][digest] = append(all[repo][digest], owner)
	}
	return all, rows.Err()
}
