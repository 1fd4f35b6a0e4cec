package app

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/beckon-fleet/beckon/agent/internal/plan"
	"github.com/beckon-fleet/beckon/api"
)

// Size limits. They ensure that an error message, which can contain two one-line
// summaries, fits in api.MaxMessage, and that a command result with its
// instances, warnings and images fits in api.MaxOutput.
const (
	maxMessageBytes   = api.MaxMessage - 256
	maxSummaryBytes   = 1200
	maxLineBytes      = 400
	maxLogLines       = 20
	maxWarnings       = 20
	maxInstancesBytes = api.MaxOutput - 24<<10
)

// sanitize turns text into one printable line of limited length without secrets.
func (w *worker) sanitize(text string) string {
	// Mask both before and after removing control characters. Removing them can
	// alter a secret so that it no longer matches, or join fragments into one.
	masker := w.masker.Load()
	text = masker.Mask(api.Printable(strings.ToValidUTF8(masker.Mask(text), "")))
	text = strings.NewReplacer("\n", " ", "\t", " ").Replace(text)
	return api.Truncate(strings.TrimRight(text, " "), maxSummaryBytes)
}

func (w *worker) sanitizeWarnings(warnings []string) (safe []string) {
	for _, warning := range warnings[:min(len(warnings), maxWarnings)] {
		safe = append(safe, api.Truncate(w.sanitize(warning), maxLineBytes))
	}
	return safe
}

// lastLogLines returns the sanitized end of an observed instance's log. The
// lines are cached until the instance restarts or changes state, so that new
// output does not keep changing the report. An empty or failed read is not cached.
func (w *worker) lastLogLines(ctx context.Context, inst plan.Instance) []string {
	h := w.observer.histories[inst.ID]
	if h == nil || inst.StartedAt.IsZero() {
		return nil
	}
	if h.logs != nil {
		return h.logs
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	lines, err := w.runtime(inst.Runtime).Tail(ctx, inst.ID, maxLogLines)
	if err != nil {
		w.log.Debug("failed to read the log of an instance", "instance", inst.Name, "err", err)
	}
	for line := range strings.Lines(w.masker.Load().Mask(strings.Join(lines, "\n"))) {
		if line = w.sanitize(line); line != "" {
			h.logs = append(h.logs, api.Truncate(line, maxLineBytes))
		}
	}
	return h.logs
}

// withLogs appends as many of the last log lines to a summary as fit.
func withLogs(summary string, lines []string) string {
	for ; len(lines) > 0; lines = lines[1:] {
		if message := summary + "\nlast log lines:\n" + strings.Join(lines, "\n"); len(message) <= maxMessageBytes {
			return message
		}
	}
	return summary
}

// limitInstances shrinks a list to maxInstancesBytes. It drops details before
// it drops instances, and ready instances before others.
func limitInstances(instances []api.Instance) []api.Instance {
	fits := func() bool {
		data, err := json.Marshal(instances)
		return err == nil && len(data) <= maxInstancesBytes
	}
	if fits() {
		return instances
	}
	var ready, others []api.Instance
	for _, inst := range instances {
		inst.ID, inst.Name, inst.Message, inst.StartedAt, inst.Warnings = "", "", "", nil, nil
		if inst.Ready() {
			ready = append(ready, inst)
		} else {
			others = append(others, inst)
		}
	}
	for instances = append(others, ready...); !fits(); {
		instances = instances[:len(instances)*9/10]
	}
	return instances
}
