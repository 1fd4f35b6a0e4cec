package audit

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/beckon-fleet/beckon/api"
)

// Audit entries are never pruned, so entries for rejected requests are rate
// limited. Each limit allows a burst, then one entry per interval. Rejections
// over the limit are counted in summary entries. A sustained flood of
// unauthenticated requests therefore adds at most 120 entries a day.
const (
	anonymousBurst    = 20 // shared by all unauthenticated clients
	anonymousInterval = 15 * time.Minute
	actorBurst        = 200 // per operator token or node
	actorInterval     = 5 * time.Minute
	summaryBurst      = 5
	summaryInterval   = time.Hour
)

// Size limits for the client-controlled text in a rejection entry.
const (
	maxRejectionTargetBytes = 128
	maxRejectionDetailBytes = 256
)

// TickInterval is how often [Service.Tick] must be called.
const TickInterval = time.Minute

// rejectionLimiter holds the rate limiting state.
type rejectionLimiter struct {
	actors     map[string]bucket // by actor ID; "" for unauthenticated clients
	summaries  bucket
	suppressed map[api.Code]int64 // rejections awaiting a summary entry
}

// bucket is a leaky bucket. Its level is measured as the time until it is empty.
type bucket struct{ level time.Duration }

// add counts one audit entry and reports whether it is within the rate limit.
func (b *bucket) add(burst int, interval time.Duration) bool {
	if b.level+interval > time.Duration(burst)*interval {
		return false
	}
	b.level += interval
	return true
}

func (b *bucket) drain(elapsed time.Duration) { b.level = max(0, b.level-elapsed) }

// quotedPattern matches client input quoted in an error message.
var quotedPattern = regexp.MustCompile(`"[^"]*"`)

// RecordRejection records that action failed with a client error, subject to
// rate limits. Failures of the server itself are not recorded.
func (s *Service) RecordRejection(ctx context.Context, action Action, e *api.Error) {
	serverError := e.Code.Status() >= http.StatusInternalServerError && e.Code != api.NoEligibleNode
	if serverError || !s.allowEntry(action.ActorID, e.Code) {
		return
	}
	detail := e.Detail
	if e.Code == api.Invalid { // the invalid value may be a misplaced secret
		detail = quotedPattern.ReplaceAllString(detail, `"…"`)
	}
	detail = api.Truncate(sanitize(detail), maxRejectionDetailBytes)
	action.Target = api.Truncate(sanitize(action.Target), maxRejectionTargetBytes)
	if err := s.write(ctx, action, string(e.Code), detail, 1); err != nil {
		s.log.WarnContext(ctx, "failed to audit a rejected request",
			"operation", action.Operation, "code", e.Code, "err", err)
	}
}

// allowEntry reports whether a rejection gets its own entry. If not, it is
// counted toward the next summary.
func (s *Service) allowEntry(actorID string, code api.Code) bool {
	burst, interval := actorBurst, actorInterval
	if actorID == "" {
		burst, interval = anonymousBurst, anonymousInterval
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.limiter.actors[actorID]
	if !b.add(burst, interval) {
		s.limiter.suppressed[code]++
		return false
	}
	s.limiter.actors[actorID] = b
	return true
}

// Tick advances the rate limits by [TickInterval] and writes a summary of the
// suppressed rejections if one is due.
func (s *Service) Tick(ctx context.Context) error {
	s.mu.Lock()
	l := &s.limiter
	for actorID, b := range l.actors {
		if b.drain(TickInterval); b.level == 0 {
			delete(l.actors, actorID)
		} else {
			l.actors[actorID] = b
		}
	}
	l.summaries.drain(TickInterval)
	due := len(l.suppressed) > 0 && l.summaries.add(summaryBurst, summaryInterval)
	s.mu.Unlock()
	if !due {
		return nil
	}
	return s.Flush(ctx)
}

// Flush immediately writes a summary of any suppressed rejections. Call it at
// shutdown.
func (s *Service) Flush(ctx context.Context) error {
	s.mu.Lock()
	suppressed := s.limiter.suppressed
	s.limiter.suppressed = map[api.Code]int64{}
	s.mu.Unlock()
	if len(suppressed) == 0 {
		return nil
	}
	var total int64
	var parts []string
	for _, code := range slices.Sorted(maps.Keys(suppressed)) {
		total += suppressed[code]
		parts = append(parts, fmt.Sprintf("%d × %s", suppressed[code], code))
	}
	message := "rejected requests not logged individually: " + strings.Join(parts, ", ")
	err := s.write(ctx, Action{}, api.AuditAggregated, message, total)
	if err != nil { // carry the counts over to the next summary
		s.mu.Lock()
		defer s.mu.Unlock()
		for code, n := range suppressed {
			s.limiter.suppressed[code] += n
		}
	}
	return err
}
