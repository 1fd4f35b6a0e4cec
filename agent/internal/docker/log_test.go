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
)

func TestLog(t *testing.T) {
	t.Parallel()
	d := dockertest.Engine(t)
	image := program.Image(t)
	label := "--label=beckon.node=" + dockertest.Node(t)
	create := func(args ...string) string {
		return dockertest.CLI(t, slices.Concat([]string{"create", label}, args)...)
	}
	t.Run("turns", func(t *testing.T) {
		logThatTurns(t, d, create("--log-opt=max-size=8k", "--log-opt=max-file=3", image, "tick", "30ms", "150"))
	})
	t.Run("none", func(t *testing.T) { logThatIsNotKept(t, d, create("--log-driver=none", image, "echo", "x")) })
	t.Run("lines", func(t *testing.T) {
		linesOfAnyKind(t, d, create(image, "echo", strings.Repeat("é", 20_000), "raw", "echo-stderr", "end"))
	})
	t.Run("end", func(t *testing.T) { followThatIsLeft(t, d, create(image, "echo", "one", "wait", "1h")) })
}

// A log that turns every two seconds is followed through its turns and a restart,
// without a line that is missing or comes twice. (An engine that is late by more
// than one turn leaves out what lies between.)
func logThatTurns(t *testing.T, d *docker.Driver, id string) {
	var got []api.LogLine
	keep := func(l api.LogLine) error {
		got = append(got, l)
		return nil
	}
	for life := range 2 {
		dockertest.CLI(t, "start", id)
		after := time.Time{}
		if life > 0 {
			after = got[len(got)-1].At
		}
		if err := d.Follow(t.Context(), id, after, keep); err != nil {
			t.Fatal(err)
		}
	}
	if len(got) != 300 {
		t.Errorf("%d lines came of 300", len(got))
	}
	for i, l := range got {
		if want := fmt.Sprintf("tick %d", i%150+1); l.Line != want || l.Stream != "stdout" {
			t.Fatalf("line %d is %+v, want %q", i, l, want)
		}
	}
	last := got[len(got)-1]
	got = nil
	if err := d.Read(t.Context(), id, time.Time{}, 1, keep); err != nil || !slices.Equal(got, []api.LogLine{last}) {
		t.Errorf("the last line is %+v, %v", got, err)
	}
	if err := d.Read(t.Context(), id, time.Time{}, 0, keep); err != nil || len(got) != 1 {
		t.Errorf("of no lines %d came, %v", len(got)-1, err)
	}
}

func logThatIsNotKept(t *testing.T, d *docker.Driver, id string) {
	dockertest.CLI(t, "start", id)
	for name, err := range map[string]error{
		"read":   d.Read(t.Context(), id, time.Time{}, -1, nil),
		"follow": d.Follow(t.Context(), id, time.Time{}, nil),
	} {
		if !errors.Is(err, docker.LogsUnavailable) || !strings.Contains(err.Error(), "log driver") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Lines of any length and content arrive as text.
func linesOfAnyKind(t *testing.T, d *docker.Driver, id string) {
	dockertest.CLI(t, "start", id)
	var got []string
	err := d.Follow(t.Context(), id, time.Time{}, func(l api.LogLine) error {
		got = append(got, l.Stream+" "+l.Line)
		return nil
	})
	slices.Sort(got) // between the streams there is no order
	want := []string{
		"stderr end", "stdout \x1b[31mred\x1b[0m \abell\uFFFD \u202eend",
		"stdout " + strings.Repeat("x", 1997) + "…", "stdout " + strings.Repeat("é", 998) + "…",
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %.100q, %v", got, err)
	}
}

// Who leaves a follow waits for nothing.
func followThatIsLeft(t *testing.T, d *docker.Driver, id string) {
	dockertest.CLI(t, "start", id)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := d.Follow(ctx, id, time.Time{}, func(api.LogLine) error {
		cancel()
		return nil
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("it ended with %v", err)
	}
}
