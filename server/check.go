package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/backup"
	"github.com/beckon-fleet/beckon/server/internal/blob"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/release"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/transfer"
	"github.com/beckon-fleet/beckon/server/internal/vault"
)

// CheckStatus is the outcome of checking one component.
type CheckStatus string

// Check outcomes. The server still works after a warning, but not after a
// failure.
const (
	CheckOK      CheckStatus = "ok"
	CheckWarning CheckStatus = "warning"
	CheckFailure CheckStatus = "failure"
)

// CheckResult reports the state of one component: database, keys, secrets,
// files, releases (only if there are any), backups (only if backups have been copied
// from nodes to the server's backup storage) or audit. If the file storage cannot be
// read or belongs to a different database, one "storage" result replaces files,
// releases and backups.
type CheckResult struct {
	Component string      `json:"component"`
	Status    CheckStatus `json:"status"`
	Detail    string      `json:"detail"` // includes a remedy unless the status is ok
}

func failed(component string, err error) CheckResult {
	detail := err.Error()
	if e, ok := errors.AsType[*api.Error](err); ok {
		detail = strings.Replace(detail, e.Error(), e.Detail, 1) // omit the error code
	}
	return CheckResult{component, CheckFailure, detail}
}

// Check verifies the integrity of the server's stored data. It is read-only,
// and the server may be running. Problems are reported in the results; an error
// means that cfg is invalid.
func Check(ctx context.Context, cfg Config) (results []CheckResult, err error) {
	if cfg, err = cfg.withDefaults(); err != nil {
		return nil, err
	}
	st, cfg, err := openShared(ctx, cfg)
	if err != nil {
		return append(results, failed("database", err)), nil
	}
	defer st.Close()
	if err := st.Check(ctx); err != nil {
		return append(results, failed("database", fmt.Errorf("%w: restore a backup", err))), nil
	}
	results = append(results, CheckResult{"database", CheckOK, "integrity check passed; schema is current"})
	authority, keysErr := pki.Load(ctx, st, vault.Existing(cfg.SecretKeyFile), cfg.Clock)
	if keysErr != nil {
		results = append(results, failed("keys", keysErr))
	} else {
		expiry := authority.CAs()[0].NotAfter.Format("2006-01-02")
		results = append(results, CheckResult{"keys", CheckOK, "keys match their certificates; CA expires " + expiry})
	}
	results = append(results, checkSecrets(ctx, cfg, st))
	results = append(results, checkStorage(ctx, cfg, st)...)
	if keysErr == nil {
		results = append(results, checkAudit(ctx, cfg, st, authority))
	}
	return results, nil
}

// checkAudit checks the audit log for tampering.
func checkAudit(ctx context.Context, cfg Config, st *store.Store, authority *pki.Authority) CheckResult {
	report, err := verifyAudit(ctx, cfg, st, authority)
	switch {
	case err != nil:
		return failed("audit", err)
	case len(report.Problems) > 0:
		return CheckResult{
			"audit", CheckWarning,
			fmt.Sprintf("verification failed (run `beckon audit verify` for details): %s", report.Problems[0]),
		}
	}
	return CheckResult{"audit", CheckOK, fmt.Sprintf("%d entries verified", report.Entries)}
}

func verifyAudit(
	ctx context.Context, cfg Config, st *store.Store, authority *pki.Authority,
) (report seal.AuditReport, err error) {
	auditLog := audit.New(st, authority, filepath.Join(cfg.DataDir, audit.CheckpointFile), cfg.Log)
	if err := auditLog.LoadCheckpoint(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return report, err
	}
	export, w := io.Pipe()
	var wg sync.WaitGroup
	defer wg.Wait()
	defer export.Close() // stops the export goroutine
	wg.Go(func() { w.CloseWithError(auditLog.Export(ctx, w)) })
	return seal.VerifyAudit(export, authority.Pin())
}

// checkSecrets checks that every encrypted value in the database can be decrypted.
func checkSecrets(ctx context.Context, cfg Config, st *store.Store) CheckResult {
	values := 0
	err := st.View(ctx, func(tx *store.Tx) (err error) {
		_, values, err = vault.Verify(tx, cfg.SecretKeyFile)
		return err
	})
	if err != nil {
		return failed("secrets", err)
	}
	return CheckResult{"secrets", CheckOK, fmt.Sprintf("%d values decrypted", values)}
}

// checkStorage checks that the file storage belongs to this database, and then
// verifies its content.
func checkStorage(ctx context.Context, cfg Config, st *store.Store) []CheckResult {
	fileStorage, err := cfg.openStorage()
	if err == nil {
		err = fileStorage.Verify(ctx, st)
	}
	if err != nil {
		return []CheckResult{failed("storage", err)}
	}
	return slices.Concat([]CheckResult{checkFiles(ctx, fileStorage.Blobs, st)},
		checkReleases(ctx, fileStorage.Blobs, st), checkBackupStorage(ctx, fileStorage.Backups, st))
}

// checkFiles verifies the checksums of uploaded archives.
func checkFiles(ctx context.Context, blobs blob.Store, st *store.Store) CheckResult {
	intact, corrupt, err := backup.Source{Store: st, Blobs: blobs}.VerifyUploads(ctx)
	switch {
	case err != nil:
		return failed("files", err)
	case len(corrupt) > 0:
		return CheckResult{
			"files", CheckWarning,
			fmt.Sprintf("corrupt uploads: %d of %d; deploy or upload the same files again: %v",
				len(corrupt), intact+len(corrupt), corrupt),
		}
	}
	return CheckResult{"files", CheckOK, fmt.Sprintf("uploads verified: %d", intact)}
}

// checkReleases verifies the checksums of the agent binaries, if there are any.
func checkReleases(ctx context.Context, blobs blob.Store, st *store.Store) []CheckResult {
	var all, corrupt []release.Stored
	err := st.View(ctx, func(tx *store.Tx) (err error) {
		all, err = release.All(tx)
		return err
	})
	if err == nil {
		corrupt, err = release.Corrupt(ctx, blobs, all)
	}
	result := CheckResult{"releases", CheckWarning, ""}
	switch {
	case err != nil:
		result.Detail = err.Error()
	case len(all) == 0:
		return nil
	case len(corrupt) > 0:
		result.Detail = fmt.Sprintf("agent binaries missing or corrupt: %d of %d; "+
			"upload them again with `beckon release add`: %q", len(corrupt), len(all), corrupt)
	default:
		result.Status, result.Detail = CheckOK, fmt.Sprintf("agent binaries verified: %d", len(all))
	}
	return []CheckResult{result}
}

// checkBackupStorage checks that the backups that were copied from nodes to storage,
// if any, exist and have the right size. It does not read them, because they can be
// very large.
func checkBackupStorage(ctx context.Context, storage blob.Bucket, st *store.Store) []CheckResult {
	result := CheckResult{Component: "backups", Status: CheckWarning}
	switch total, missing, err := transfer.CheckStorage(ctx, st, storage); {
	case err != nil:
		result.Detail = fmt.Sprintf("cannot check backup storage %s: %v", storage, err)
	case total == 0:
		return nil
	case len(missing) > 0:
		result.Detail = fmt.Sprintf("off-node copies missing or truncated in %s: %d of %d; "+
			"pass the server's --backup-storage, or take new backups", storage, len(missing), total)
	default:
		result.Status, result.Detail = CheckOK, fmt.Sprintf("off-node copies present in %s: %d", storage, total)
	}
	return []CheckResult{result}
}
