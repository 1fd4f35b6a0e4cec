package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"sync"

	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/backup"
	"github.com/beckon-fleet/beckon/server/internal/pki"
	"github.com/beckon-fleet/beckon/server/internal/secret"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// CheckStatus is how a part of a server is.
type CheckStatus string

// The verdicts. With a warning the server works; what failed keeps it from that, or
// will.
const (
	CheckOK      CheckStatus = "ok"
	CheckWarning CheckStatus = "warning"
	CheckFailure CheckStatus = "failure"
)

// CheckResult is what Check says of one part of a server.
type CheckResult struct {
	Component string      `json:"component"`
	Status    CheckStatus `json:"status"`
	Detail    string      `json:"detail"` // what was found, and what to do where that is not right
}

func failed(part string, err error) CheckResult { return CheckResult{part, CheckFailure, err.Error()} }

// Check reads all that a server keeps, and says of each part how it is. It changes
// nothing, and the server may be running. The error is that of a cfg which no server
// can have.
func Check(ctx context.Context, cfg Config) (all []CheckResult, err error) {
	if cfg, err = cfg.withDefaults(); err != nil {
		return nil, err
	}
	authority, keysErr := pki.Load(cfg.DataDir, cfg.Clock)
	if keysErr != nil {
		all = append(all, failed("keys", keysErr))
	} else {
		all = append(all, CheckResult{"keys", CheckOK, fmt.Sprintf("they belong together; the CA is good until %s", authority.CAs()[0].NotAfter.Format("2006-01-02"))})
	}
	st, cfg, err := join(ctx, cfg)
	if err != nil {
		return append(all, failed("database", err)), nil
	}
	defer st.Close()
	if err := st.Check(ctx); err != nil {
		return append(all, failed("database", fmt.Errorf("%w: restore a backup", err))), nil
	}
	all = append(all, CheckResult{"database", CheckOK, "all of it can be read, and it is of this version"})
	all = append(all, checkSecrets(ctx, cfg, st), checkFiles(ctx, cfg, st))
	if keysErr == nil {
		all = append(all, checkAudit(ctx, cfg, st, authority))
	}
	return all, nil
}

// checkAudit looks for entries that somebody has touched.
func checkAudit(ctx context.Context, cfg Config, st *store.Store, authority *pki.Authority) CheckResult {
	report, err := lookThrough(ctx, cfg, st, authority)
	switch {
	case err != nil:
		return failed("audit", err)
	case len(report.Problems) > 0:
		return CheckResult{"audit", CheckWarning, fmt.Sprintf("it is not as it was written; `beckon audit verify` says all there is: %s", report.Problems[0])}
	}
	return CheckResult{"audit", CheckOK, fmt.Sprintf("%d entries, each as it was written", report.Entries)}
}

func lookThrough(ctx context.Context, cfg Config, st *store.Store, authority *pki.Authority) (report seal.AuditReport, err error) {
	log := audit.New(st, authority, filepath.Join(cfg.DataDir, audit.CheckpointFile), cfg.Log)
	if err := log.LoadCheckpoint(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return report, err
	}
	export, to := io.Pipe()
	var wg sync.WaitGroup
	defer wg.Wait()
	defer export.Close() // which ends the export
	wg.Go(func() { to.CloseWithError(log.Export(ctx, to)) })
	return seal.VerifyAudit(export, authority.Pin())
}

// checkSecrets opens every value.
func checkSecrets(ctx context.Context, cfg Config, st *store.Store) CheckResult {
	values := 0
	err := st.View(ctx, func(tx *store.Tx) (err error) {
		_, values, err = secret.VerifyKeys(tx, cfg.SecretKeyFile)
		return err
	})
	if err != nil {
		return failed("secrets", err)
	}
	return CheckResult{"secrets", CheckOK, fmt.Sprintf("%d values, which their key opens", values)}
}

// checkFiles reads the archives that operators have uploaded.
func checkFiles(ctx context.Context, cfg Config, st *store.Store) CheckResult {
	whole, damaged, err := backup.Source{Store: st, Dir: cfg.DataDir}.VerifyUploads(ctx)
	switch {
	case err != nil:
		return failed("files", err)
	case len(damaged) > 0:
		return CheckResult{"files", CheckWarning, fmt.Sprintf("%d of %d are damaged: upload the same archives again, which mends them: %v", len(damaged), whole+len(damaged), damaged)}
	}
	return CheckResult{"files", CheckOK, fmt.Sprintf("%d uploaded, each as it was", whole)}
}
