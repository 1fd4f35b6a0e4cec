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
	"github.com/beckon-fleet/beckon/server/internal/admission"
	"github.com/beckon-fleet/beckon/server/internal/store"
	"github.com/beckon-fleet/beckon/server/internal/stream"
)

// List implements [api.ListAudit].
func (s *Service) List(ctx context.Context, req api.ListAuditRequest) (api.Page[api.AuditEntry], error) {
	return List(ctx, s.store, req)
}

// List returns one page of the audit log in st. It needs no keys and does not
// verify the entries.
func List(ctx context.Context, st *store.Store, req api.ListAuditRequest) (page api.Page[api.AuditEntry], err error) {
	after, since := int64(0), int64(0)
	if req.After != "" {
		if after, err = strconv.ParseInt(req.After, 10, 64); err != nil {
			return page, fmt.Errorf("parse page cursor: %w", err)
		}
	}
	if !req.Since.IsZero() {
		since = req.Since.UnixMilli()
	}
	direction, order := ">", "ASC"
	if req.NewestFirst {
		direction, order = "<", "DESC"
	}
	excludedOutcome := ""
	if req.Denied {
		excludedOutcome = api.AuditOK
	}
	err = st.View(ctx, func(tx *store.Tx) error {
		rows, err := tx.Query(`
			SELECT seq, at, actor_id, actor, address, operation, target, outcome, summary,
				request_count, previous_hash, hash, signature, key_id
			FROM audit
			WHERE (seq `+direction+` $1 OR $1 = 0) AND ($2 = '' OR actor_id = $2 OR actor = $2)
				AND ($3 = '' OR outcome <> $3) AND at >= $4
			ORDER BY seq `+order+` LIMIT $5`, after, req.Actor, excludedOutcome, since, req.PageLimit()+1)
		if err != nil {
			return fmt.Errorf("list audit entries: %w", err)
		}
		page, err = store.Page(rows, req.PageLimit(), scan, func(e api.AuditEntry) string {
			return strconv.FormatInt(e.Seq, 10)
		})
		return err
	})
	return page, err
}

func scan(row store.Scanner) (e api.AuditEntry, err error) {
	var at int64
	var signature string
	err = row.Scan(&e.Seq, &at, &e.ActorID, &e.Actor, &e.Address, &e.Operation, &e.Target, &e.Outcome,
		&e.Summary, &e.Count, &e.Previous, &e.Hash, &signature, &e.Key)
	if err != nil {
		return e, err
	}
	e.At = time.UnixMilli(at).UTC()
	// Ignore a malformed signature here; verification reports it as invalid.
	e.Signature, _ = base64.StdEncoding.DecodeString(signature)
	return e, nil
}

// NDJSON serves the output of [Service.Export]. It returns [api.Invalid] if the
// request has any filter or paging parameters.
func (s *Service) NDJSON(w http.ResponseWriter, r *http.Request, req api.ListAuditRequest) error {
	if req != (api.ListAuditRequest{}) {
		return api.Errorf(api.Invalid,
			"an audit log export cannot be filtered; remove the query parameters or request application/json")
	}
	head, err := s.head(r.Context())
	if err != nil {
		return err
	}
	admission.ReleaseSlot(r.Context())
	out := stream.Start(w, "application/x-ndjson")
	if err := s.export(r.Context(), out, head); err != nil {
		// The response has already started. Verification detects the truncation.
		s.log.Debug("audit log export interrupted", "err", err)
	}
	return nil
}

// Export writes the entire log as newline-delimited JSON for
// [seal.VerifyAudit]: an [api.AuditHead], then every [api.AuditEntry] in order.
func (s *Service) Export(ctx context.Context, w io.Writer) error {
	head, err := s.head(ctx)
	if err != nil {
		return err
	}
	return s.export(ctx, w, head)
}

// head returns the first line of an export: the signed checkpoint and the trust
// document, which holds the certificates needed to verify the signature.
func (s *Service) head(ctx context.Context) (h api.AuditHead, err error) {
	if err := s.Checkpoint(ctx); err != nil { // the previous checkpoint is still valid
		s.log.Warn("failed to update the audit checkpoint", "err", err)
	}
	s.mu.Lock()
	checkpoint := s.checkpoint
	s.mu.Unlock()
	data, err := json.Marshal(checkpoint)
	if err != nil {
		return h, fmt.Errorf("encode audit checkpoint: %w", err)
	}
	h.Head = s.authority.Signer().Sign(seal.TagAuditHead, "", max(checkpoint.Seq, 1), data)
	document := s.authority.TrustDocument("")
	if data, err = json.Marshal(document); err != nil {
		return h, fmt.Errorf("encode trust document: %w", err)
	}
	h.Trust = s.authority.Signer().Sign(seal.TagTrust, "", document.ServerTime.UnixMilli(), data)
	return h, nil
}

func (s *Service) export(ctx context.Context, w io.Writer, head api.AuditHead) error {
	enc := json.NewEncoder(w)
	if err := enc.Encode(head); err != nil {
		return err
	}
	req := api.ListAuditRequest{PageRequest: api.PageRequest{Limit: api.MaxPage}}
	for {
		page, err := s.List(ctx, req)
		if err != nil {
			return err
		}
		for _, e := range page.Items {
			if err := enc.Encode(e); err != nil {
				return err
			}
		}
		if req.After = page.Next; req.After == "" {
			return nil
		}
	}
}
