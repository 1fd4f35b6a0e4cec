package desired

import (
	"encoding/json"
	"slices"

	"go.etcd.io/bbolt"
)

// retainedRevisions is the number of revisions per app whose images are retained.
const retainedRevisions = 10

// imageHistory determines which images may be pruned. It is retained when the
// node joins a server again.
type imageHistory struct {
	Tracked []string              `json:"pinned"` // IDs of the images that have not been pruned
	Uses    map[string][]imageUse `json:"uses"`   // app name to its recent deployments, oldest first
}

type imageUse struct {
	DeploymentID string   `json:"deployment_id"`
	ImageIDs     []string `json:"image_ids"`
}

// RecordImages records the images that a deployment uses.
func (s *Store) RecordImages(app, deploymentID string, used []string) error {
	return s.updateImages(func(h *imageHistory) {
		h.Tracked = slices.Compact(slices.Sorted(slices.Values(append(h.Tracked, used...))))
		uses := slices.DeleteFunc(h.Uses[app], func(u imageUse) bool { return u.DeploymentID == deploymentID })
		uses = append(uses, imageUse{deploymentID, used})
		h.Uses[app] = uses[max(len(uses)-retainedRevisions, 0):]
	})
}

// ReleaseImages deletes the image history of a removed app.
func (s *Store) ReleaseImages(app string) error {
	return s.updateImages(func(h *imageHistory) { delete(h.Uses, app) })
}

// UnusedImages returns the IDs of the recorded images that none of the last 10
// revisions of any app uses.
func (s *Store) UnusedImages() []string { return s.imagesUnusedByLast(retainedRevisions) }

// EvictableImages returns the IDs of the recorded images that neither the latest
// nor the previous revision of any app uses. They may be deleted when the disk is full.
func (s *Store) EvictableImages() []string { return s.imagesUnusedByLast(2) }

func (s *Store) imagesUnusedByLast(revisions int) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	unused := slices.Clone(s.images.Tracked)
	for _, uses := range s.images.Uses {
		for _, use := range uses[max(len(uses)-revisions, 0):] {
			unused = slices.DeleteFunc(unused, func(id string) bool { return slices.Contains(use.ImageIDs, id) })
		}
	}
	return unused
}

// MarkPruned stops tracking an image.
func (s *Store) MarkPruned(id string) error {
	return s.updateImages(func(h *imageHistory) {
		h.Tracked = slices.DeleteFunc(h.Tracked, func(other string) bool { return other == id })
	})
}

func (s *Store) updateImages(fn func(*imageHistory)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.images.Uses == nil {
		s.images.Uses = map[string][]imageUse{}
	}
	fn(&s.images)
	data, err := json.Marshal(s.images)
	if err != nil {
		return err
	}
	return s.update(metaBucket, func(b *bbolt.Bucket) error { return b.Put([]byte(imagesKey), data) })
}
