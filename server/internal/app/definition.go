package app

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/compose"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/plan"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// definition is a parsed [api.AppDefinition].
type definition struct {
	spec      *api.AppSpec // nil selects the app's stored spec
	placement api.Placement
	rollout   api.RolloutPolicy
	warnings  []string

	expectedRevision *int64
}

func parseDefinition(ctx context.Context, name string, in api.AppDefinition) (definition, error) {
	def := definition{spec: in.Spec, placement: in.Placement, rollout: in.Rollout, expectedRevision: in.ExpectedRevision}
	switch {
	case in.Compose != "":
		project, err := compose.LoadDocument(ctx, name, in.Compose, in.Variables)
		if err != nil {
			return def, err
		}
		def.spec, def.warnings = &project.Spec, project.Warnings
		def.rollout = project.Rollout.Merge(in.Rollout)
		if def.placement.IsEmpty() {
			def.placement = project.Placement
		}
	case in.Spec == nil && in.HasSpec():
		spec, err := in.ToSpec(name)
		if err != nil {
			return def, err
		}
		def.spec = &spec
	}
	if def.spec == nil {
		return def, nil
	}
	if err := def.spec.Validate(); err != nil {
		return def, err
	}
	// A small document can expand to a spec so large that storing it would block
	// other database writers.
	if encoded, err := json.Marshal(def.spec); err != nil {
		return def, fmt.Errorf("encode spec: %w", err)
	} else if len(encoded) > maxCommandSecretsBytes {
		return def, ackTooLarge(name, len(encoded))
	}
	def.spec = new(compose.Normalize(*def.spec))
	return def, nil
}

// draft is the content of a revision that has been authorized but not stored.
type draft struct {
	plan.Snapshot              // nil Secrets select the current versions
	app              appRecord // includes the placement to deploy to
	imageRevisionID  string    // ID of the revision whose images each node reuses
	restoredRevision int64     // number of the revision that a rollback restores
	envBaseRevision  int64     // number of the revision that an environment change builds on
	fileConflicts    api.ConflictPolicy
	updatesApp       bool // the request supplied a spec or placement
	redeploy         bool // the request reuses the spec of the latest revision
	showValues       bool // the plan includes confidential values
	warnings         []string
}

// findForChange returns an app that the caller may change. If create is set, the
// app need not exist.
func findForChange(tx *store.Tx, ref string, create bool) (appRecord, error) {
	a, err := findAppOrPlaceholder(tx, ref)
	switch {
	case err != nil:
		return a, err
	case a.ID == "" && !create:
		return a, appNotFound(ref)
	case !api.ValidName(a.Name):
		return a, api.Errorf(api.Invalid,
			"app name must be 1 to 40 lowercase letters, digits or hyphens (example: web-1)")
	}
	return a, authorizeChange(tx, a)
}

// draftDefinition combines a definition with the stored app, if there is one.
func (s *Service) draftDefinition(tx *store.Tx, ref string, def definition) (d draft, err error) {
	if d.app, err = findForChange(tx, ref, def.spec != nil); err != nil {
		return d, err
	}
	if err := checkExpectedRevision(d.app, def.expectedRevision); err != nil {
		return d, err
	}
	d.warnings, d.updatesApp = slices.Clone(def.warnings), def.spec != nil || !def.placement.IsEmpty()
	d.app.Rollout = d.app.Rollout.Merge(def.rollout)
	if def.spec != nil {
		d.Spec, err = s.completeSpec(tx, d.app, def.spec.Clone())
	} else if d.Spec, err = s.cfg.Revisions.Spec(tx, d.app.ID); err == nil {
		err = reacquireFiles(tx, d.app.Name, d.Spec)
	}
	if err != nil {
		return d, err
	}
	d.redeploy = def.spec == nil && !d.app.specChanged
	if err := d.placeWithDatabases(tx, def.placement); err != nil {
		return d, err
	}
	if d.app.Placement, err = choosePlacement(tx, def.placement, d.app.Placement); err != nil {
		return d, err
	}
	return d, s.cfg.Secrets.CheckSets(tx, d.app.Name, d.Spec.SecretSets())
}

func checkExpectedRevision(a appRecord, expected *int64) error {
	switch {
	case expected == nil || *expected == a.Revision:
		return nil
	case *expected == 0:
		return api.Errorf(api.Conflict, "app %s already exists; edit that app or choose another name", a.Name)
	case a.ID == "":
		return api.Errorf(api.Conflict, "app %s no longer exists; deploy it as a new app", a.Name)
	}
	return api.Errorf(api.Conflict, "app %s has changed from revision %d to %d; reload it and reapply your changes",
		a.Name, *expected, a.Revision)
}

// completeSpec authorizes a spec from a request and fills in what the server
// supplies: the stored content of files marked keep_existing, and the hashes of
// uploads.
func (s *Service) completeSpec(tx *store.Tx, a appRecord, spec api.AppSpec) (_ api.AppSpec, err error) {
	if err := authorizeSpec(tx, spec); err != nil {
		return spec, err
	}
	var stored api.AppSpec
	if a.ID != "" {
		if stored, err = s.cfg.Revisions.Spec(tx, a.ID); err != nil {
			return spec, err
		}
	}
	err = cmp.Or(keepExisting("configs", spec.Configs, stored.Configs),
		keepExisting("secret_files", spec.SecretFiles, stored.SecretFiles))
	if err != nil {
		return spec, err
	}
	encrypted := map[string]bool{}
	for _, archive := range spec.Archives() {
		f, err := acquireUpload(tx, a.Name, archive)
		if err != nil {
			return spec, err
		}
		encrypted[f.ID] = f.Encrypted
	}
	for key, source := range spec.Files {
		if source.Archive != nil && !encrypted[source.Archive.FileID] {
			return spec, api.Errorf(api.Invalid,
				"files.%s: mounted files must be stored encrypted; upload the archive with encrypt=true", key)
		}
	}
	return spec, spec.Validate()
}

// keepExisting replaces each entry of files that is marked keep_existing with its
// stored content.
func keepExisting(section string, files, stored map[string]api.InlineFile) error {
	for _, key := range slices.Sorted(maps.Keys(files)) {
		if !files[key].KeepExisting {
			continue
		}
		existing, ok := stored[key]
		if !ok {
			return api.Errorf(api.Invalid,
				"%s.%s: keep_existing is set, but the app has no such entry; supply its content", section, key)
		}
		files[key] = existing
	}
	return nil
}

// acquireUpload checks that the caller may use the uploaded file that archive
// refers to, and fills in its hash and size.
func acquireUpload(tx *store.Tx, appName string, archive *api.Archive) (api.File, error) {
	if err := authorizeUpload(tx, appName, archive.FileID); err != nil {
		return api.File{}, err
	}
	f, err := file.Acquire(tx, archive.FileID)
	if err != nil {
		return f, err
	}
	if cmp.Or(archive.SHA256, f.SHA256) != f.SHA256 || cmp.Or(archive.SizeBytes, f.SizeBytes) != f.SizeBytes {
		return f, api.Errorf(api.Invalid, "archive: sha256 or size_bytes does not match file %s "+
			"(sha256 %s, %d bytes); omit both and the server fills them in", f.ID, f.SHA256, f.SizeBytes)
	}
	archive.SHA256, archive.SizeBytes = f.SHA256, f.SizeBytes
	return f, nil
}

// reacquireFiles refreshes the upload references of a stored spec. An
// unencrypted file that was lost in a restore and uploaded again is found by its
// hash. It returns [api.FileMissing] if any file is gone.
func reacquireFiles(tx *store.Tx, appName string, spec api.AppSpec) (missing error) {
	for _, archive := range spec.Archives() {
		f, err := file.Acquire(tx, archive.FileID)
		if errors.Is(err, api.NotFound) {
			f, err = file.AcquireByDigest(tx, archive.SHA256)
		}
		switch {
		case errors.Is(err, api.NotFound):
			missing = api.Errorf(api.FileMissing,
				"app %s uses file %s, which no longer exists; upload it again and update the app",
				appName, archive.FileID)
		case err != nil:
			return err
		default:
			*archive = api.Archive{FileID: f.ID, SHA256: f.SHA256, SizeBytes: f.SizeBytes}
		}
	}
	return missing
}
