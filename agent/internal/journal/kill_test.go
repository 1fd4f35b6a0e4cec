package journal_test

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/journal"
	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// writerEnv holds a journal path. If set, the test binary runs
// writeUntilKilled.
const writerEnv = "BECKON_TEST_JOURNAL_WRITER"

var stepOrder = []journal.Step{journal.Received, journal.Accepted, journal.Started, journal.Finished, journal.Confirmed}

func TestMain(m *testing.M) {
	if path := os.Getenv(writerEnv); path != "" {
		if err := writeUntilKilled(path); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
	os.Exit(m.Run())
}

// writeUntilKilled advances commands through every step and prints each step
// once it is journaled.
func writeUntilKilled(path string) error {
	j, err := journal.Open(path, time.Now)
	if err != nil {
		return err
	}
	if j.Corruption() != nil {
		return j.Corruption()
	}
	base, err := j.HighestSeq()
	if err != nil {
		return err
	}
	for seq := base + 1; ; seq++ {
		id := fmt.Sprintf("cmd_%d", seq)
		for _, step := range stepOrder {
			if err := applyStep(j, id, seq, step); err != nil {
				return err
			}
			fmt.Println(id, step)
		}
	}
}

func applyStep(j *journal.Journal, id string, seq int64, step journal.Step) (err error) {
	switch step {
	case journal.Received:
		_, err = j.Receive(id, seq, command(id, testTime))
	case journal.Accepted:
		err = j.Accept(id)
	case journal.Started:
		_, err = j.Start(id, "")
	case journal.Finished:
		err = j.Finish(id, api.Result{Status: api.OutcomeSucceeded})
	case journal.Confirmed:
		err = j.Confirm(id)
	}
	return err
}

// Every write that returned must survive SIGKILL.
func TestKilledProcessLosesNothing(t *testing.T) {
	testenv.SkipIfShort(t)
	seed := uint64(1)
	if os.Getenv("BECKON_SOAK") != "" {
		seed = rand.Uint64()
	}
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	path := filepath.Join(t.TempDir(), "journal.db")
	reported := map[string]journal.Step{}
	const rounds = 8
	for range rounds {
		runAndKill(t, path, rng.IntN(40), reported)
	}
	j, err := journal.Open(path, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	defer j.Close()
	if j.Corruption() != nil || j.Session().Starts != rounds+1 {
		t.Errorf("session = %s, corruption = %v; want an intact journal with every start counted",
			j.Session(), j.Corruption())
	}
	if len(reported) < rounds {
		t.Fatalf("only %d commands were written", len(reported))
	}
	for id, step := range reported {
		e, err := j.Get(id)
		if err != nil || e == nil || slices.Index(stepOrder, e.Step) < slices.Index(stepOrder, step) {
			t.Errorf("%s reached step %s before the kill, but Get() = %+v, %v", id, step, e, err)
		}
	}
}

// runAndKill starts a writer process, kills it after the given number of output
// lines, and records the steps it printed in reported.
func runAndKill(t *testing.T, path string, after int, reported map[string]journal.Step) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env = append(os.Environ(), writerEnv+"="+path)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	for n := 0; lines.Scan(); n++ {
		var id string
		var step journal.Step
		if _, err := fmt.Sscan(lines.Text(), &id, &step); err != nil {
			t.Errorf("%q: %v", lines.Text(), err)
		}
		reported[id] = step
		if n == after {
			if err := cmd.Process.Kill(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := cmd.Wait(); err == nil || cmd.ProcessState.Exited() {
		t.Fatalf("writer state = %v, want killed", cmd.ProcessState)
	}
}
