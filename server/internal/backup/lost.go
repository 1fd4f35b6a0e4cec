package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/audit"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// LostChanges is what was changed after a backup, and is not in it.
type LostChanges struct {
	// AccessChanges are the changes of who and what may come in, the oldest first. Where nobody
	// makes them again, who was shut out is in again.
	AccessChanges    []api.AuditEntry `json:"redo"`
	OtherChanges     int              `json:"others"`          // changes besides: of apps, deployments, commands
	IncompleteReason string           `json:"doubt,omitempty"` // why there may be more

	ours bool // what is there goes on from the backup
}

// rotated reports whether the keys that the nodes trust were changed.
func (l LostChanges) rotated() bool {
	return slices.ContainsFunc(l.AccessChanges, func(e api.AuditEntry) bool {
		return e.Operation == api.StageCA.Method+" "+api.StageCA.Path || e.Operation == api.FinishCA.Method+" "+api.FinishCA.Path
	})
}

// matters reports whether a call changes who and what may come in.
func matters(call string) bool {
	joins := []string{api.Join.Path, api.Leave.Path, api.ApproveNode.Path}
	return slices.ContainsFunc(slices.Concat(api.OperatorEndpoints, api.AgentEndpoints), func(c api.AnyEndpoint) bool {
		d := c.Describe()
		return d.Method+" "+d.Path == call && (d.Scope == api.ScopeAdmin || slices.Contains(joins, d.Path))
	})
}

func (l *LostChanges) add(e api.AuditEntry, since time.Time) {
	switch {
	case e.At.Before(since) || e.Outcome != api.AuditOK:
	case matters(e.Operation):
		l.AccessChanges = append(l.AccessChanges, e)
	default:
		l.OtherChanges++
	}
}

// lost reads the audit of what is there, which is about to give way, or an export.
func (t Target) lost(ctx context.Context, m Manifest, old, tables []string) (l LostChanges) {
	l.AccessChanges = []api.AuditEntry{}
	err := errors.New("the audit of the server as it was last is not here")
	switch {
	case t.Audit != "":
		err = l.readExport(t.Audit, m)
	case len(tables) > 0:
		err = l.readDatabase(ctx, t.Postgres, m)
	case slices.Contains(old, DatabaseFile):
		err = l.readDatabase(ctx, "sqlite:"+filepath.Join(t.Dir, DatabaseFile), m)
	}
	if err != nil {
		l.IncompleteReason = err.Error()
	}
	return l
}

// marks are where an audit that goes on from the backup has its newest entry.
func (m Manifest) marks() []api.AuditCheckpoint {
	if m.Audit.Seq == 0 {
		return nil
	}
	return []api.AuditCheckpoint{m.Audit}
}

func (l *LostChanges) readDatabase(ctx context.Context, url string, m Manifest) error {
	st, err := store.OpenUnchecked(url, time.Now)
	if err != nil {
		return err
	}
	defer st.Close()
	req := api.ListAuditRequest{PageRequest: api.PageRequest{Limit: api.MaxPage, After: strconv.FormatInt(m.Audit.Seq-1, 10)}}
	for {
		page, err := audit.List(ctx, st, req)
		if err != nil {
			return fmt.Errorf("read the audit of before: %w", err)
		}
		for _, e := range page.Items {
			l.ours = l.ours || e.Hash == m.Audit.Hash
			l.add(e, m.At)
		}
		if req.After = page.Next; page.Next == "" {
			return nil
		}
	}
}

// readExport reads the file twice: to see whether it can be believed, and for what it
// says, which counts in any case.
func (l *LostChanges) readExport(path string, m Manifest) error {
	file, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("read the audit: %w", err)
	}
	defer file.Close()
	report, err := seal.VerifyAudit(file, seal.Pin(m.CA), m.marks()...)
	if err != nil {
		return err
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	lines := json.NewDecoder(file)
	if err := lines.Decode(new(api.AuditHead)); err != nil {
		return err
	}
	for lines.More() {
		var e api.AuditEntry
		if err := lines.Decode(&e); err != nil {
			return err
		}
		l.add(e, m.At)
	}
	if len(report.Problems) > 0 {
		return fmt.Errorf("somebody has changed %s: %s", path, report.Problems[0])
	}
	return nil
}
