package audit

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/api/seal"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/stream"
)

// List is api.ListAudit.
func (s *Service) List(ctx context.Context, req api.ListAuditRequest) (api.Page[api.AuditEntry], error) {
	return List(ctx, s.store, req)
}

// List returns one page of the audit log in st. It needs no keys and does not
// verify the entries.
func List(ctx context.Context, st *store.Store, req api.ListAuditRequest) (page api.Page[api.AuditEntry], err error) {
	after, since := int64(0), int64(0)
	if req.After != "" {
		if after, err = strconv.ParseInt(req.After, 10, 64); err != nil {
			return page, fmt.Errorf("read after: %w", err)
		}
	}
	if !req.Since.IsZero() {
		since = req.Since.UnixMilli()
	}
	direction, order := ">", "ASC"
	if req.NewestFirst {
		direction, order = "<", "DESC"
	}
	err = st.View(ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(`
			SELECT seq, at, actor_id, actor, address, operation, target, outcome, summary, request_count, previous_hash, hash, signature, key_id FROM audit
			WHERE (seq `+direction+` $1 OR $1 = 0) AND ($2 = '' OR actor_id = $2 OR actor = $2) AND ($3 = '' OR outcome <> $3) AND at >= $4
			ORDER BY seq `+order+` LIMIT $5`, after, req.Actor, map[bool]string{true: api.AuditOK}[req.Denied], since, req.PageLimit()+1)
		if err != nil {
			return fmt.Errorf("list audit: %w", err)
		}
		page, err = store.Page(rows, req.PageLimit(), scan, func(e api.AuditEntry) string { return strconv.FormatInt(e.Seq, 10) })
		return err
	})
	return page, err
}

func scan(row store.Scanner) (e api.AuditEntry, err error) {
	var at int64
	var signature string
	if err := row.Scan(&e.Seq, &at, &e.ActorID, &e.Actor, &e.Address, &e.Operation, &e.Target, &e.Outcome, &e.Summary, &e.Count,
		&e.Previous, &e.Hash, &signature, &e.Key); err != nil {
		return e, err
	}
	e.At = time.UnixMilli(at).UTC()
	// One that cannot be read is a wrong one, which is for VerifyAudit to say.
	e.Signature, _ = base64.StdEncoding.DecodeString(signature)
	return e, nil
}

// NDJSON is the export: all of it, for seal.VerifyAudit.
func (s *Service) NDJSON(w http.ResponseWriter, r *http.Request, req api.ListAuditRequest) error {
	if req != (api.ListAuditRequest{}) {
		return api.Errorf(api.Invalid, "an export is the whole audit, in its order: leave the query out, or accept JSON only")
	}
	head, err := s.head(r.Context())
	if err != nil {
		return err
	}
	out := stream.Start(w, "application/x-ndjson")
	if err := s.export(r.Context(), out, head); err != nil {
		s.log.Debug("export of the audit ended", "err", err) // too late to say so: what is missing is noticed
	}
	return nil
}

// Export writes what NDJSON answers.
func (s *Service) Export(ctx context.Context, w io.Writer) error {
	head, err := s.head(ctx)
	if err != nil {
		return err
	}
	return s.export(ctx, w, head)
}

// head says what is noted outside of the database: at best the newest entry.
func (s *Service) head(ctx context.Context) (h api.AuditHead, err error) {
	if err := s.Checkpoint(ctx); err != nil { // a full disk hides nothing: the older mark is as true
		s.log.Warn("the mark of the audit is an older one", "err", err)
	}
	s.mu.Lock()
	mark := s.marked
	s.mu.Unlock()
	text, err := json.Marshal(mark)
	if err != nil {
		return h, fmt.Errorf("encode mark: %w", err)
	}
	h.Head = s.authority.Signer().Sign(seal.TagAuditHead, "", max(mark.Seq, 1), text)
	document := s.authority.TrustDocument("")
	if text, err = json.Marshal(document); err != nil {
		return h, fmt.Errorf("encode trust document: %w", err)
	}
	h.Trust = s.authority.Signer().Sign(seal.TagTrust, "", document.ServerTime.UnixMilli(), text)
	return h, nil
}

func (s *Service) export(ctx context.Context, w io.Writer, head api.AuditHead) error {
	lines := json.NewEncoder(w)
	if err := lines.Encode(head); err != nil {
		return err
	}
	req := api.ListAuditRequest{PageRequest: api.PageRequest{Limit: api.MaxPage}}
	for {
		page, err := s.List(ctx, req)
		if err != nil {
			return err
		}
		for _, e := range page.Items {
			if err := lines.Encode(e); err != nil {
				return err
			}
		}
		if req.After = page.Next; req.After == "" {
			return nil
		}
	}
}
