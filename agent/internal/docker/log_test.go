package docker_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/docker"
	"github.com/beckon-fleet/beckon/agent/internal/docker/dockertest"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

func TestLog(t *testing.T) {
	t.Parallel()
	d := dockertest.Engine(t)
	image, _ := dockertest.Image(t)
	label := "--label=beckon.node=" + dockertest.Node(t)
	create := func(args ...string) string {
		return dockertest.CLI(t, slices.Concat([]string{"create", label}, args)...)
	}
	t.Run("rotation", func(t *testing.T) {
		testenv.SkipUnlessFull(t)
		testLogRotation(t, d, create("--log-opt=max-size=8k", "--log-opt=max-file=3", image, "tick", "30ms", "150"))
	})
	t.Run("no log driver", func(t *testing.T) {
		testLogsUnavailable(t, d, create("--log-driver=none", image, "echo", "x"))
	})
	t.Run("long and binary lines", func(t *testing.T) {
		// The raw command prints escape codes, invalid UTF-8 and a long line.
		testLogSanitizing(t, d, create(image, "echo", strings.Repeat("é", 20_000), "raw", "echo-stderr", "end"))
	})
	t.Run("terminal", func(t *testing.T) {
		id := create("--tty", image, "echo", "one", "echo", strings.Repeat("x", 40_000), "echo-stderr", "two")
		dockertest.CLI(t, "start", id)
		dockertest.CLI(t, "wait", id)
		want := []string{"one", strings.Repeat("x", 1997) + "…", "two"}
		if got, err := d.Tail(t.Context(), id, 10); err != nil || !slices.Equal(got, want) {
			t.Errorf("Tail() = %.50q, %v; want %.50q", got, err, want)
		}
	})
	t.Run("cancel", func(t *testing.T) { testFollowCancel(t, d, create(image, "echo", "one", "wait", "1h")) })
}

// testLogRotation follows a log through rotations and a restart and checks that
// no line is lost or repeated. The log rotates only every two seconds because
// Docker itself drops lines if it falls more than one rotation behind.
func testLogRotation(t *testing.T, d *docker.Driver, id string) {
	var got []api.LogLine
	collect := func(l api.LogLine) error {
		got = append(got, l)
		return nil
	}
	for run := range 2 {
		dockertest.CLI(t, "start", id)
		after := time.Time{}
		if run > 0 {
			after = got[len(got)-1].At
		}
		if err := d.Follow(t.Context(), id, after, collect); err != nil {
			t.Fatal(err)
		}
	}
	if len(got) != 300 {
		t.Errorf("got %d lines, want 300", len(got))
	}
	for i, l := range got {
		if want := fmt.Sprintf("tick %d", i%150+1); l.Line != want || l.Stream != "stdout" {
			t.Fatalf("line %d is %+v, want %q", i, l, want)
		}
	}
	last := got[len(got)-1]
	got = nil
	if err := d.Read(t.Context(), id, time.Time{}, 1, collect); err != nil || !slices.Equal(got, []api.LogLine{last}) {
		t.Errorf("Read(limit 1) = %+v, %v; want the last line", got, err)
	}
	if err := d.Read(t.Context(), id, time.Time{}, 0, collect); err != nil || len(got) != 1 {
		t.Errorf("Read(limit 0) returned %d lines, %v; want none", len(got)-1, err)
	}
}

func testLogsUnavailable(t *testing.T, d *docker.Driver, id string) {
	dockertest.CLI(t, "start", id)
	for name, err := range map[string]error{
		"read":   d.Read(t.Context(), id, time.Time{}, -1, nil),
		"follow": d.Follow(t.Context(), id, time.Time{}, nil),
	} {
		if !errors.Is(err, docker.LogsUnavailable) || !strings.Contains(err.Error(), "log driver") {
			t.Errorf("%s: error = %v, want LogsUnavailable", name, err)
		}
	}
}

// testLogSanitizing checks that long lines are truncated and invalid UTF-8 is
// replaced.
func testLogSanitizing(t *testing.T, d *docker.Driver, id string) {
	dockertest.CLI(t, "start", id)
	var got []string
	err := d.Follow(t.Context(), id, time.Time{}, func(l api.LogLine) error {
		got = append(got, l.Stream+" "+l.Line)
		return nil
	})
	slices.Sort(got) // stdout and stderr are not ordered relative to each other
	want := []string{
		"stderr end", "stdout \x1b[31mred\x1b[0m \abell\uFFFD \u202eend",
		"stdout " + strings.Repeat("x", 1997) + "…", "stdout " + strings.Repeat("é", 998) + "…",
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("Follow() = %.100q, %v; want %.100q", got, err, want)
	}
}

func testFollowCancel(t *testing.T, d *docker.Driver, id string) {
	dockertest.CLI(t, "start", id)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := d.Follow(ctx, id, time.Time{}, func(api.LogLine) error {
		cancel()
		return nil
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("Follow() = %v, want context.Canceled", err)
	}
}
