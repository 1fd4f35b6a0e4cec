package launcher

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/versions"
)

func version(name string, formats ...int) *versions.Version {
	return &versions.Version{RequestID: "to-" + name, Version: name, SHA256: name, StateFormats: append(formats, 1)}
}

// summarize formats r as "TRIAL#STARTS ACTIVE FALLBACK": the new, unconfirmed version
// and how many times it was started, the confirmed version, and the version to roll
// back to. A version that is not set appears as "-".
func summarize(r versions.Record) string {
	name := func(v *versions.Version) string {
		if v == nil {
			return "-"
		}
		return v.Version
	}
	trial := "-"
	if r.Trial != nil {
		trial = fmt.Sprintf("%s#%d", r.Trial.Version.Version, r.Trial.Starts)
	}
	return trial + " " + name(r.Active) + " " + name(r.Fallback)
}

func TestPlan(t *testing.T) {
	a, b, c := version("1.1.0"), version("1.2.0"), version("1.3.0")
	onTrial := func(v *versions.Version, starts int) versions.Record {
		return versions.Record{Active: b, Fallback: a, Trial: &versions.Trial{Version: *v, Starts: starts}}
	}
	confirmed := versions.Record{Active: b, Fallback: a}
	corrupt := errors.New("corrupt")
	tests := []struct {
		name      string
		record    versions.Record
		observed  observed
		installed string // defaults to 1.0.0, the record's InstalledVersion
		want      string // in the format of summarize
		reason    string // substring of the message that explains the last rollback
	}{
		{name: "never upgraded", want: "- - -"},
		{name: "confirmed version", record: confirmed, want: "- 1.2.0 1.1.0"},
		{name: "first start of a trial", record: onTrial(c, 0), want: "1.3.0#1 1.2.0 1.1.0"},
		{name: "last start of a trial", record: onTrial(c, 2), want: "1.3.0#3 1.2.0 1.1.0"},
		{
			name: "trial exits every time", record: onTrial(c, 3),
			observed: observed{history: history{lastExit: "exit status 3"}},
			want:     "- 1.2.0 1.1.0", reason: "started 3 times and never completed its trial; exit status 3",
		},
		{
			name: "launcher is killed during every trial", record: onTrial(c, 3),
			want: "- 1.2.0 1.1.0", reason: "the service or the machine was stopped",
		},
		{
			name:     "trial reaches its deadline",
			record:   versions.Record{Trial: &versions.Trial{Version: *c, Starts: 1, LastError: "refused"}},
			observed: observed{history: history{timedOut: 5 * time.Minute}},
			want:     "- - -", reason: "within 5m0s; last error: refused",
		},
		{
			name: "exits of a trial do not count against the active version", record: onTrial(c, 3),
			observed: observed{history: history{crashes: maxCrashes}},
			want:     "- 1.2.0 1.1.0", reason: "version 1.3.0",
		},
		{
			name: "corrupt trial", record: onTrial(c, 0), observed: observed{unusable: map[string]error{"1.3.0": corrupt}},
			want: "- 1.2.0 1.1.0", reason: "cannot be started: corrupt",
		},
		{
			name: "occasional crashes", record: confirmed, observed: observed{history: history{crashes: maxCrashes - 1}},
			want: "- 1.2.0 1.1.0",
		},
		{
			name: "crash loop", record: confirmed,
			observed: observed{history: history{crashes: maxCrashes, lastExit: "exit status 2"}},
			want:     "- 1.1.0 -", reason: "exited or hung 5 times in a row within an hour of starting; exit status 2",
		},
		{
			name: "everything is corrupt", record: onTrial(c, 0),
			observed: observed{unusable: map[string]error{"1.1.0": corrupt, "1.2.0": corrupt, "1.3.0": corrupt}},
			want:     "- - -", reason: "version 1.1.0 cannot be started",
		},
		{
			name:     "crash loop of the only version that reads the state",
			record:   versions.Record{Active: version("2.0.0", 2), Fallback: a},
			observed: observed{format: 2, history: history{crashes: maxCrashes}}, want: "- 2.0.0 1.1.0",
		},
		{
			name: "failed trial that migrated the state too early", record: onTrial(version("2.0.0", 2), 3),
			observed: observed{format: 2}, want: "2.0.0#4 1.2.0 1.1.0",
		},
		{name: "machine leaves its fleet", record: onTrial(c, 1), observed: observed{reset: true}, want: "- - -"},
		{
			name:   "machine leaves with state that the installed version cannot read",
			record: versions.Record{Active: version("2.0.0", 2)}, observed: observed{format: 2, reset: true},
			want: "- 2.0.0 -",
		},
		{name: "owner installs a newer version", record: confirmed, installed: "1.10.0", want: "- - -"},
		{name: "owner installs the active version", record: confirmed, installed: "1.2.0", want: "- - -"},
		{name: "owner installs an older version", record: confirmed, installed: "1.0.1", want: "- 1.2.0 1.1.0"},
		{
			name: "owner installs a newer version during a trial", record: onTrial(c, 1), installed: "1.4.0",
			want: "- - -", reason: "1.4.0 was installed on the machine",
		},
		{
			name:   "owner installs a version that cannot read the state",
			record: versions.Record{Active: version("2.0.0", 2)}, observed: observed{format: 2}, installed: "2.0.1",
			want: "- 2.0.0 -",
		},
		{name: "remote downgrade below the installed version", record: versions.Record{Active: version("0.9.0")}, want: "- 0.9.0 -"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			tt.record.InstalledVersion = "1.0.0"
			o := tt.observed
			o.format = max(o.format, 1)
			o.installed = versions.BuildInfo{Version: "1.0.0", StateFormats: []int{1}}
			if tt.installed != "" {
				o.installed.Version = tt.installed
			}
			before := tt.record.Clone()
			got := plan(tt.record, o)
			if summarize(got) != tt.want {
				t.Errorf("plan() = %q, want %q", summarize(got), tt.want)
			}
			var reason string
			if n := len(got.Outcomes); n > 0 {
				reason = got.Outcomes[n-1].Message
			}
			if (reason == "") != (tt.reason == "") || !strings.Contains(reason, tt.reason) {
				t.Errorf("reason = %q, want %q", reason, tt.reason)
			}
			if !reflect.DeepEqual(tt.record, before) {
				t.Errorf("plan() modified its argument")
			}
		})
	}
}

func TestCrashesWithinStableUptimeAccumulate(t *testing.T) {
	for uptime, want := range map[time.Duration]int{61 * time.Second: 5, 59 * time.Minute: 5, 2 * time.Hour: 1} {
		var h history
		for range 5 {
			h.recordExit(uptime, "exit status 2")
		}
		if h.crashes != want {
			t.Errorf("crashes after five runs of %v = %d, want %d", uptime, h.crashes, want)
		}
	}
}
