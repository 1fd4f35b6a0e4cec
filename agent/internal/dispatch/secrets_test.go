package dispatch_test

import (
	"bytes"
	"os"
	"slices"
	"testing"
	"testing/synctest"
)

// What comes with the ack goes to the handler, and never to the disk: that of the
// last ack, since the server notes which versions it gave.
func TestSecretsComeWithThePermit(t *testing.T) {
	bubble(t, func(r *rig) {
		r.handle = r.slowly
		r.take(r.deployOf("cmd_1", "a", "first"))
		synctest.Wait() // else it may give way to the other deploy
		r.take(r.restartOf("cmd_2", "a", "between"), r.deployOf("cmd_3", "a", "second"))
		r.restart()
		r.Wait()
		r.saw("first", "first", "between", "second")
		// Three acks before the restart, then one for each as it begins.
		if want := []int64{1, 4, 6}; !slices.Equal(r.given, want) {
			t.Errorf("the deploys got the versions %v and not %v", r.given, want)
		}
		text, err := os.ReadFile(r.path)
		if err != nil || bytes.Contains(text, []byte(canary)) {
			t.Errorf("the journal holds what was given, or cannot be read: %v", err)
		}
	})
}
