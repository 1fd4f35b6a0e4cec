package dispatch_test

import (
	"bytes"
	"os"
	"slices"
	"testing"
	"testing/synctest"
)

// Secrets reach the handler but never the journal. The server returns secrets in
// its response to each ack. The handler must get the secrets from the latest response,
// because the server records which versions it delivered.
func TestHandlerGetsSecretsFromLatestAck(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.handle = f.slowHandler
		f.receive(f.deployItem("cmd_1", "a", "first"))
		synctest.Wait() // let it start so that it is not superseded
		f.receive(f.restartItem("cmd_2", "a", "between"), f.deployItem("cmd_3", "a", "second"))
		f.restart()
		f.Wait()
		f.wantRuns("first", "first", "between", "second")
		// The fake server returns version N for the Nth ack. There are three acks
		// before the restart, then one as each command starts.
		if want := []int64{1, 4, 6}; !slices.Equal(f.secretVersions, want) {
			t.Errorf("secret versions = %v, want %v", f.secretVersions, want)
		}
		data, err := os.ReadFile(f.path)
		if err != nil || bytes.Contains(data, []byte(canary)) {
			t.Errorf("journal contains the secret or is unreadable: %v", err)
		}
	})
}
