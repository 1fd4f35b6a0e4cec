package alert

import (
	"context"
	"fmt"
	"slices"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/event"
	"github.com/beckon-fleet/beckon/server/internal/idempotency"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// kindIndex returns the index of a kind in s.kinds, or -1.
func (s *Service) kindIndex(name api.AlertKind) int {
	return slices.IndexFunc(s.kinds, func(k kind) bool { return k.defaults().Kind == name })
}

// rules returns the effective rules, in the order of s.kinds.
func (s *Service) rules(tx *store.Tx) (rules []api.AlertRule, err error) {
	for _, k := range s.kinds {
		rules = append(rules, k.defaults())
	}
	rows, err := tx.Query(`SELECT kind, enabled, delay_s, threshold_percent FROM alert_rules`)
	if err != nil {
		return nil, fmt.Errorf("list alert rules: %w", err)
	}
	_, err = store.Collect(rows, func(row store.Scanner) (o api.UpdateAlertRuleRequest, err error) {
		err = row.Scan(&o.Kind, &o.Enabled, &o.DelayS, &o.ThresholdPercent)
		if i := s.kindIndex(o.Kind); i >= 0 {
			override(&rules[i].Enabled, o.Enabled)
			override(&rules[i].DelayS, o.DelayS)
			override(&rules[i].ThresholdPercent, o.ThresholdPercent)
		}
		return o, err
	})
	return rules, err
}

func override[T any](setting, value *T) {
	if value != nil {
		*setting = *value
	}
}

// lockRule creates or rewrites a rule's row, which serializes the transactions
// that change the rule or its alerts.
func lockRule(tx *store.Tx, name api.AlertKind) error {
	_, err := tx.Exec(`
		INSERT INTO alert_rules (kind) VALUES ($1) ON CONFLICT (kind) DO UPDATE SET kind = $1`, name)
	if err != nil {
		return fmt.Errorf("lock alert rule: %w", err)
	}
	return nil
}

// ListRules implements [api.ListAlertRules].
func (s *Service) ListRules(
	ctx context.Context, req api.ListAlertRulesRequest,
) (page api.Page[api.AlertRule], err error) {
	err = s.store.View(ctx, func(tx *store.Tx) error {
		page.Items, err = s.rules(tx)
		return err
	})
	if err != nil {
		return page, err
	}
	rules := page.Items[s.kindIndex(api.AlertKind(req.After))+1:]
	return store.Paginate(rules, req.PageLimit(), func(r api.AlertRule) string { return string(r.Kind) })
}

// UpdateRule implements [api.UpdateAlertRule]. It returns [api.Invalid] if the
// request sets a threshold for a rule that has none.
func (s *Service) UpdateRule(ctx context.Context, req api.UpdateAlertRuleRequest) (rule api.AlertRule, err error) {
	i := s.kindIndex(req.Kind)
	if i < 0 {
		return rule, api.Errorf(api.NotFound, "alert rule %.64q not found; see `beckon alert rule list`", req.Kind)
	}
	if req.ThresholdPercent != nil && s.kinds[i].defaults().ThresholdPercent == 0 {
		return rule, api.Errorf(api.Invalid, "the rule %s has no threshold", req.Kind)
	}
	err = idempotency.Mutate(ctx, s.store, &rule, func(tx *store.Tx) error {
		if err := lockRule(tx, req.Kind); err != nil {
			return err
		}
		_, err := tx.Exec(`
			UPDATE alert_rules SET enabled = COALESCE($2, enabled), delay_s = COALESCE($3, delay_s),
				threshold_percent = COALESCE($4, threshold_percent)
			WHERE kind = $1`, req.Kind, req.Enabled, req.DelayS, req.ThresholdPercent)
		if err != nil {
			return fmt.Errorf("update alert rule: %w", err)
		}
		rules, err := s.rules(tx)
		if err != nil {
			return err
		}
		rule = rules[i]
		settings := fmt.Sprintf("enabled=%t delay=%ds", rule.Enabled, rule.DelayS)
		if rule.ThresholdPercent > 0 {
			settings += fmt.Sprintf(" threshold=%d%%", rule.ThresholdPercent)
		}
		e := api.Event{Kind: "alert_rule_changed", Subject: string(rule.Kind), Message: settings}
		if err := event.Record(tx, e); err != nil || rule.Enabled {
			return err
		}
		return s.resolveDisabled(tx, s.kinds[i])
	})
	return rule, err
}

func (s *Service) resolveDisabled(tx *store.Tx, k kind) error {
	firing, err := loadFiring(tx)
	if err != nil {
		return err
	}
	for _, r := range firing[k.defaults().Kind] {
		r.resolve(tx.Now, "the rule was disabled")
		if err := s.save(tx, r.withDescription(k)); err != nil {
			return err
		}
	}
	return nil
}
