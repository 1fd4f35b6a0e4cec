package build

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

const (
	// retainedBuilds is the number of builds, with their logs, to retain per app.
	retainedBuilds = 50
	// missingAppRetention is how long to retain a build whose app does not exist,
	// which is the case if its first deploy failed.
	missingAppRetention = 7 * 24 * time.Hour
)

// Prune is a periodic job that deletes finished builds beyond the retention limits.
// It retains the build of each revision, which [BaseImages] needs.
func (s *Service) Prune(ctx context.Context) error {
	var expired []Record
	err := s.cfg.Store.View(ctx, func(tx *store.Tx) (err error) {
		expired, err = selectRecords(tx, `
			WHERE ended_at > 0 AND id NOT IN (SELECT build_id FROM revisions) AND (
				ended_at < $1 AND app NOT IN (SELECT name FROM apps)
				OR id IN (
					SELECT id FROM (
						SELECT id, ROW_NUMBER() OVER (PARTITION BY app ORDER BY id DESC) AS age FROM builds) ranked
					WHERE age > $2))`,
			tx.Now.Add(-missingAppRetention).UnixMilli(), retainedBuilds)
		return err
	})
	// One transaction per build, because its log can have many rows.
	for i := 0; i < len(expired) && err == nil; i++ {
		err = s.cfg.Store.Update(ctx, func(tx *store.Tx) error {
			_, err := tx.Exec(`DELETE FROM builds WHERE id = $1`, expired[i].ID)
			return err
		})
	}
	return err
}

// DeleteApp cancels the unfinished build of the named app and deletes all of its
// builds, so that a later app with that name cannot read their logs.
func (s *Service) DeleteApp(tx *store.Tx, app string) error {
	if _, err := s.CancelUnfinished(tx, app, "the app was removed"); err != nil {
		return err
	}
	if _, err := tx.Exec(`DELETE FROM builds WHERE app = $1`, app); err != nil {
		return fmt.Errorf("delete builds: %w", err)
	}
	return nil
}

// PurgeNode clears the references to a removed node from build tasks. If there are
// none, it deletes the node's builder settings instead. It reports whether it changed
// anything.
func PurgeNode(tx *store.Tx, nodeID string) (changed bool, err error) {
	changed, err = tx.ExecAffected(`UPDATE build_tasks SET node_id = '', input_key = '' WHERE node_id = $1`, nodeID)
	if err != nil || changed {
		return changed, err
	}
	return tx.ExecAffected(`DELETE FROM builders WHERE node_id = $1`, nodeID)
}

// retainFile protects an upload from deletion until a build ends.
func retainFile(tx *store.Tx, buildID, fileID string) error {
	if _, err := file.Acquire(tx, fileID); err != nil {
		return err
	}
	_, err := tx.Exec(`INSERT INTO build_files (build_id, file_id) VALUES ($1, $2) ON CONFLICT DO NOTHING`,
		buildID, fileID)
	if err != nil {
		return fmt.Errorf("retain build file: %w", err)
	}
	return nil
}

// ArtifactUsage reports to the file and registry packages which uploaded files and
// images builds are using. It implements file.Consumers and registry.Consumer.
type ArtifactUsage struct{}

// FileConsumers returns the names of the apps whose unfinished build needs a file.
func (ArtifactUsage) FileConsumers(tx *store.Tx, fileID string) ([]string, error) {
	return tx.QueryStrings(`
		SELECT b.app FROM build_files f JOIN builds b ON b.id = f.build_id WHERE f.file_id = $1`, fileID)
}

// NodeNeedsFile reports whether a file is the build context of a task that is running
// on the node.
func (ArtifactUsage) NodeNeedsFile(tx *store.Tx, nodeID, fileID string) (bool, error) {
	tasks, err := runningOn(tx, nodeID)
	return slices.ContainsFunc(tasks, func(t task) bool { return t.Context.FileID == fileID }), err
}

// NodeImages returns the base images of the tasks that a node runs.
func (ArtifactUsage) NodeImages(tx *store.Tx, nodeID string) (images []string, err error) {
	tasks, err := runningOn(tx, nodeID)
	for _, t := range tasks {
		images = slices.AppendSeq(images, maps.Values(t.baseImages))
	}
	return images, err
}

func runningOn(tx *store.Tx, nodeID string) ([]task, error) {
	return selectTasks(tx, `WHERE t.node_id = $1 AND t.state = $2`, nodeID, api.BuildRunning)
}
