package audit

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// How many refusals have an entry each between two calls of Flush, a minute: of all
// that show no good credentials, and of each that does. The others are counted, so
// that nobody fills the disk.
const (
	maxStrangers = 20
	maxOfActor   = 200
)

// counts are the refusals since the last Flush.
type counts struct {
	written map[string]int64 // by the actor's id
	left    map[string]int64 // without an entry, by code
}

// quoted is what a caller sent, in a sentence about it.
var quoted = regexp.MustCompile(`"[^"]*"`)

// RecordRejection writes an entry for what act was refused. A failure of our own is none.
func (s *Service) RecordRejection(ctx context.Context, act Action, e *api.Error) {
	if e.Code.Status() >= http.StatusInternalServerError || !s.room(act.ActorID, e.Code) {
		return
	}
	said := e.Detail
	if e.Code == api.Invalid { // it may repeat a value that was a secret in its right place
		said = quoted.ReplaceAllString(said, `"…"`)
	}
	if err := s.write(ctx, act, string(e.Code), said, 1); err != nil {
		s.log.WarnContext(ctx, "refusal not in the audit", "call", act.Call, "code", e.Code, "err", err)
	}
}

// room reports whether one more may have an entry, or counts it.
func (s *Service) room(actor string, code api.Code) bool {
	most := int64(maxOfActor)
	if actor == "" {
		most = maxStrangers
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.counts.written[actor] >= most {
		s.counts.left = more(s.counts.left, string(code), 1)
		return false
	}
	s.counts.written = more(s.counts.written, actor, 1)
	return true
}

// more counts, in a map that there may not be yet.
func more(counts map[string]int64, name string, by int64) map[string]int64 {
	if counts == nil {
		counts = map[string]int64{}
	}
	counts[name] += by
	return counts
}

// Flush writes one entry for all refusals that have none. It is to be called once a
// minute.
func (s *Service) Flush(ctx context.Context) error {
	s.mu.Lock()
	left := s.counts.left
	s.counts = counts{}
	s.mu.Unlock()
	if len(left) == 0 {
		return nil
	}
	times, said := int64(0), []string{}
	for _, code := range slices.Sorted(maps.Keys(left)) {
		times += left[code]
		said = append(said, fmt.Sprintf("%d × %s", left[code], code))
	}
	err := s.write(ctx, Action{}, api.AuditAggregated, "refusals that came too often to have an entry each: "+strings.Join(said, ", "), times)
	if err != nil { // they are told the next time
		s.mu.Lock()
		defer s.mu.Unlock()
		for code, n := range left {
			s.counts.left = more(s.counts.left, code, n)
		}
	}
	return err
}
