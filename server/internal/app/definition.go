package app

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/auth"
	"github.com/beckon-fleet/beckon/server/internal/compose"
	"github.com/beckon-fleet/beckon/server/internal/file"
	"github.com/beckon-fleet/beckon/server/internal/image"
	"github.com/beckon-fleet/beckon/server/internal/plan"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// definition is a parsed [api.AppDefinition]. It is stored in a [BuildRequest].
type definition struct {
	// If Spec is nil, the spec has yet to be loaded from Git. If Git is nil too, the
	// app's stored spec is used.
	Spec             *api.AppSpec       `json:"spec,omitempty"`
	Git              *api.ComposeSource `json:"git,omitempty"`
	Placement        api.Placement      `json:"placement"`
	Rollout          api.RolloutPolicy  `json:"rollout"`
	Mirror           *bool              `json:"mirror,omitempty"`
	ExpectedRevision *int64             `json:"expected_revision,omitempty"`
	FileConflicts    api.ConflictPolicy `json:"file_conflicts,omitempty"`
	// Reload is true if Git is the stored app's source rather than the request's.
	Reload bool `json:"reload,omitempty"`

	warnings []string
}

func parseDefinition(ctx context.Context, name string, in api.AppDefinition) (definition, error) {
	def := definition{
		Spec: in.Spec, Git: in.Git, Placement: in.Placement, Rollout: in.Rollout, Mirror: in.Mirror,
		ExpectedRevision: in.ExpectedRevision,
	}
	switch {
	case in.Git != nil:
	case in.Compose != "":
		project, err := compose.LoadDocument(ctx, name, in.Compose, in.Variables)
		if err != nil {
			return def, err
		}
		def.Spec, def.warnings = &project.Spec, project.Warnings
		def.setDefaults(project.Placement, project.Rollout, project.Mirror)
	case in.Spec == nil && in.HasSpec():
		spec, err := in.ToSpec(name)
		if err != nil {
			return def, err
		}
		def.Spec = &spec
	}
	err := def.normalize(name)
	return def, err
}

// setDefaults applies the settings of a Compose project that the request does not override.
func (def *definition) setDefaults(placement api.Placement, rollout api.RolloutPolicy, mirror *bool) {
	def.Rollout, def.Mirror = rollout.Merge(def.Rollout), cmp.Or(def.Mirror, mirror)
	if def.Placement.IsEmpty() {
		def.Placement = placement
	}
}

// normalize validates the spec, if there is one, and converts it to its canonical form.
func (def *definition) normalize(name string) error {
	if def.Spec == nil {
		return nil
	}
	if err := def.Spec.Validate(); err != nil {
		return err
	}
	if err := image.CheckReferences(*def.Spec); err != nil {
		return err
	}
	// A small Compose file can expand to a spec so large that storing it would block
	// other database writers.
	if encoded, err := json.Marshal(def.Spec); err != nil {
		return fmt.Errorf("encode spec: %w", err)
	} else if len(encoded) > maxCommandSecretsBytes {
		return ackTooLarge(name, len(encoded))
	}
	def.Spec = new(compose.Normalize(*def.Spec))
	return nil
}

// redactedSpec returns the definition's spec or, if it has none, the app's current
// spec, which may be redacted. Mirroring (copying images into the built-in registry)
// stays enabled until a request disables it.
func (def definition) redactedSpec(a appRecord) api.AppSpec {
	spec := *cmp.Or(def.Spec, &a.Spec)
	spec.Mirror = *cmp.Or(def.Mirror, new(spec.Mirror || a.Spec.Mirror))
	return spec
}

// draft is the content of a revision that has been authorized but not stored.
type draft struct {
	plan.Snapshot              // if Secrets is nil, the current version of each secret set is used
	app              appRecord // includes the placement to deploy to
	imageRevisionID  string    // ID of the revision whose images each node reuses
	restoredRevision int64     // number of the revision that a rollback restores
	envBaseRevision  int64     // number of the revision that an environment change builds on
	fileConflicts    api.ConflictPolicy
	platforms        map[string][]string // platforms of each image in Images, by service name
	buildID          string              // the build that produced Images
	missingImages    []string            // services whose image the registry has lost
	commits          []api.GitCommit
	builtOn          string // see [revision.Revision.BuiltOn]
	completesBuild   bool   // creating the revision marks buildID as succeeded
	updatesApp       bool   // the request supplied a spec or placement
	redeploy         bool   // the request reuses the spec of the latest revision
	showValues       bool   // the plan includes confidential values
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
	if d.app, err = findForChange(tx, ref, def.Spec != nil); err != nil {
		return d, err
	}
	if err := checkExpectedRevision(d.app, def.ExpectedRevision); err != nil {
		return d, err
	}
	d.warnings, d.updatesApp = slices.Clone(def.warnings), def.Spec != nil || !def.Placement.IsEmpty()
	d.app.Rollout = d.app.Rollout.Merge(def.Rollout)
	if def.Spec != nil {
		err = s.completeSpec(tx, &d, def)
	} else if d.Spec, err = s.cfg.Revisions.Spec(tx, d.app.ID); err == nil {
		err = reacquireFiles(tx, d.app.Name, d.Spec)
	}
	if err != nil {
		return d, err
	}
	d.Spec.Mirror = def.redactedSpec(d.app).Mirror
	d.updatesApp = d.updatesApp || d.Spec.Mirror != d.app.Spec.Mirror
	d.redeploy = def.Spec == nil && !d.app.specChanged
	if err := d.placeWithDatabases(tx, def.Placement); err != nil {
		return d, err
	}
	if d.app.Placement, err = choosePlacement(tx, def.Placement, d.app.Placement); err != nil {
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

// completeSpec authorizes the spec of a definition and stores it in d. It fills in
// the stored content of files marked keep_existing and the hashes of uploads.
func (s *Service) completeSpec(tx *store.Tx, d *draft, def definition) (err error) {
	d.Spec = def.Spec.Clone()
	if err := authorizeSpec(tx, d.Spec); err != nil {
		return err
	}
	var stored api.AppSpec
	if d.app.ID != "" {
		if stored, err = s.StoredSpec(tx, d.app.ID); err != nil {
			return err
		}
	}
	err = cmp.Or(d.setSource(tx, def, stored.Source),
		keepExisting("configs", d.Spec.Configs, stored.Configs),
		keepExisting("secret_files", d.Spec.SecretFiles, stored.SecretFiles))
	if err != nil {
		return err
	}
	// The server itself stores the files of a project that it loads from a repository.
	if def.Git == nil {
		if err := acquireUploads(tx, d.app.Name, d.Spec); err != nil {
			return err
		}
	}
	return d.Spec.Validate()
}

// setSource records the repository that the draft's spec was loaded from. A source
// in a client's spec is ignored unless it equals the stored source, as it does in an
// exported spec.
func (d *draft) setSource(tx *store.Tx, def definition, stored *api.ComposeSource) error {
	switch paths := d.Spec.HostAccess(); {
	case def.Git == nil:
		if d.Spec.Source != nil && !sameSource(d.Spec.Source, stored) {
			d.Spec.Source = nil
			d.warnings = append(d.warnings,
				"source is ignored; to deploy from a repository, use `beckon deploy APP --git URL`")
		}
		return nil
	case !def.Reload:
		d.app.sourceByAdmin = auth.HasScope(tx.CallerContext(), api.ScopeAdmin)
	case len(paths) > 0 && !d.app.sourceByAdmin && !d.app.HostAccess:
		// Without this check, any operator could point the app at a repository and
		// wait for an admin or a webhook to redeploy it.
		return api.Errorf(api.InsufficientScope,
			"these settings need host access, but the repository was not set by an admin: %s; "+
				"review it, then run `beckon deploy %s --git %s` with an admin token",
			strings.Join(paths, ", "), d.app.Name, def.Git.GitSource)
	}
	d.Spec.Source = def.Git
	return nil
}

func sameSource(a, b *api.ComposeSource) bool {
	return a != nil && b != nil && a.GitSource == b.GitSource && slices.Equal(a.Files, b.Files) &&
		slices.Equal(a.Profiles, b.Profiles) && maps.Equal(a.Variables, b.Variables)
}

// acquireUploads calls acquireUpload for each upload of a spec, and checks that
// mounted files and build contexts are encrypted.
func acquireUploads(tx *store.Tx, appName string, spec api.AppSpec) error {
	encrypted := map[string]bool{}
	for _, archive := range spec.Archives() {
		f, err := acquireUpload(tx, appName, archive)
		if err != nil {
			return err
		}
		encrypted[f.ID] = f.Encrypted
	}
	const remedy = "must be stored encrypted; upload the archive with encrypt=true"
	for key, source := range spec.Files {
		if source.Archive != nil && !encrypted[source.Archive.FileID] {
			return api.Errorf(api.Invalid, "files.%s: mounted files %s", key, remedy)
		}
	}
	for name, service := range spec.Services {
		if b := service.Build; b != nil && b.Context != nil && !encrypted[b.Context.FileID] {
			return api.Errorf(api.Invalid, "services.%s.build.context: a build context %s", name, remedy)
		}
	}
	return nil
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
