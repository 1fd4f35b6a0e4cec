package dispatch_test

import (
	"bytes"
	"os"
	"slices"
	"testing"
	"testing/synctest"
)

// Secrets reach the handler but never the journal. The handler must get those
// from the latest ack, because the server records which versions it delivered.
func TestSecretsComeWithThePermit(t *testing.T) {
	bubble(t, func(r *rig) {
		r.handle = r.slowly
		r.take(r.deployOf("cmd_1", "a", "first"))
		synctest.Wait() // let it start so that it is not superseded
		r.take(r.restartOf("cmd_2", "a", "between"), r.deployOf("cmd_3", "a", "second"))
		r.restart()
		r.Wait()
		r.saw("first", "first", "between", "second")
		// There are three acks before the restart, then one as each command
		// starts.
		if want := []int64{1, 4, 6}; !slices.Equal(r.given, want) {
			t.Errorf("secret versions = %v, want %v", r.given, want)
		}
		text, err := os.ReadFile(r.path)
		if err != nil || bytes.Contains(text, []byte(canary)) {
			t.Errorf("journal contains the secret or is unreadable: %v", err)
		}
	})
}
