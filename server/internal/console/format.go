package console

import (
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"
	"html/template"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/bytesize"
	"github.com/beckon-fleet/beckon/server/internal/kubeformat"
	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
)

func templateFuncs(clock func() time.Time, appLimited bool) template.FuncMap {
	return template.FuncMap{
		"appLimited": func() bool { return appLimited },

		"static":      func(file string) string { return "/static/" + staticVersion() + "/" + file },
		"relative":    func(t time.Time) string { return relativeTime(t, clock()) },
		"rfc3339":     func(t time.Time) string { return t.UTC().Format(time.RFC3339) },
		"bytes":       bytesize.Format,
		"count":       count,
		"join":        func(items []string) string { return strings.Join(items, ", ") },
		"names":       listNames,
		"title":       titleFor,
		"upperFirst":  upperFirst,
		"shortDigest": func(s string) string { return digestPattern.ReplaceAllString(s, "$1") },
		"code":        formatInlineCode,
		"shortIDs":    shortIDs,
		"omitIDs":     func(s string) string { return spacedIDPattern.ReplaceAllString(s, "") },
		"excerpt":     excerpt,
		"json":        indentJSON,
		"tier":        describeTier,
		"empty":       func(icon, title, text string) emptyState { return emptyState{icon, title, text} },

		"status":          statusOf,
		"progressStatus":  progressStatus,
		"commandApp":      commandApp,
		"routeLink":       routeLink,
		"meshStatus":      meshStatus,
		"nodeStatus":      nodeStatus,
		"nodeProblems":    nodeProblems,
		"nodeUsage":       nodeUsage,
		"conditionStatus": conditionStatus,
		"instanceStatus":  instanceStatus,
		"rolloutProgress": rolloutProgress,
		"batchProgress":   batchProgress,

		"rolloutSubject":     rolloutSubject,
		"upgradeStatus":      upgradeStatus,
		"upgradeUnavailable": upgradeUnavailable,
		"upgradedNodes":      func(r api.Rollout) int { return r.Counts[api.RolloutNodeSucceeded] },

		"databaseStatus":      databaseStatus,
		"databaseStorage":     databaseStorage,
		"databaseUnavailable": databaseUnavailable,
		"stepStatus":          stepStatus,
		"restorable":          restorable,
		"chunkBytes":          func() int { return api.TransferChunkBytes },

		"clusterStatus":    clusterStatus,
		"resourceStatus":   resourceStatus,
		"resourceCells":    kubeformat.Cells,
		"resourceCount":    func(c api.Cluster, kind string) string { return kubeformat.Total(c, api.KubeKind(kind)) },
		"kubeTier":         kubeformat.Tier,
		"logsCommand":      kubeformat.ClusterLogsCommand,
		"inventoryWarning": kubeformat.InventoryWarning,

		"alertLink":     alertLink,
		"eventURL":      func(e api.Event) string { return eventURL(e, appLimited) },
		"eventAppURL":   eventAppURL,
		"buildDuration": buildDuration,
		"elapsed":       elapsed,

		"expiryStatus":      func(t time.Time) status { return expiryStatus(t, clock()) },
		"certificateStatus": func(r api.RouteSummary) status { return certificateStatus(r, clock()) },
	}
}

type emptyState struct{ Icon, Title, Text string }

var (
	digestPattern   = regexp.MustCompile(`(sha256:[0-9a-f]{12})[0-9a-f]{52}`)
	backtickPattern = regexp.MustCompile("`([^`]+)`")
	idPattern       = regexp.MustCompile(`\b([a-z]+_)[0-9a-f]{8}-[0-9a-f-]{21}([0-9a-f]{6})\b`)
	spacedIDPattern = regexp.MustCompile(`\b ` + idPattern.String())
)

func relativeTime(t, now time.Time) string {
	switch d := now.Sub(t); {
	case d.Abs() < 10*time.Second:
		return "just now"
	case d < 0:
		return "in " + strings.TrimSpace(humanize.RelTime(t, now, "", ""))
	}
	return humanize.RelTime(t, now, "ago", "")
}

// count returns a phrase such as "1 node" or "5,000 nodes".
func count(n int, noun string) string { return english.Plural(n, noun, "") }

// listNames joins up to 10 names and appends the number of omitted names. total is
// the full count, which may exceed len(names).
func listNames(names []string, total int) string { return api.JoinNames(names, total, 10) }

// titleFor converts an API constant such as rolled_back to "Rolled back".
func titleFor(constant any) string {
	s := strings.ReplaceAll(fmt.Sprint(constant), "_", " ")
	if s == "" || strings.Contains(s, ".") { // a command kind such as db.stop
		return s
	}
	if word, _, _ := strings.Cut(s, " "); word == "ok" || word == "ca" {
		return strings.ToUpper(word) + s[len(word):]
	}
	return upperFirst(s)
}

// upperFirst converts the first letter of s to uppercase.
func upperFirst(s string) string {
	_, size := utf8.DecodeRuneInString(s)
	return strings.ToUpper(s[:size]) + s[size:]
}

// excerpt returns the start of a message's first line, for a table cell.
func excerpt(s string) string {
	line, _, _ := strings.Cut(s, "\n")
	return api.Truncate(line, 300)
}

func indentJSON(data json.RawMessage) string {
	value := jsontext.Value(data).Clone()
	if err := value.Format(jsontext.WithIndent("  ")); err != nil {
		return string(data)
	}
	return string(value)
}

// formatInlineCode escapes s and formats the parts between backticks as code. Use it
// only for the server's own messages, since text from nodes must stay literal.
func formatInlineCode(s string) template.HTML {
	return template.HTML(backtickPattern.ReplaceAllString(template.HTMLEscapeString(s), "<code>$1</code>"))
}

// shortIDs abbreviates the IDs in a server message.
func shortIDs(s string) string { return idPattern.ReplaceAllString(s, "${1}…$2") }
