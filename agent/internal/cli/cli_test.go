package cli

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/beckon-fleet/beckon/internal/cmdline"
)

func TestUnreadableStateSuggestsSudo(t *testing.T) {
	dir := t.TempDir()
	if err := os.Chmod(dir, 0); err != nil {
		t.Fatal(err)
	}
	if os.Geteuid() == 0 {
		if err := syscall.Seteuid(65534); err != nil {
			t.Skipf("cannot drop privileges: %v", err)
		}
		defer syscall.Seteuid(0)
	}
	for _, command := range []string{"status", "doctor"} {
		var out strings.Builder
		code := cmdline.Run(NewApp(), []string{"beckon-agent", command, "--state", dir}, &out, &out)
		if got := out.String(); code == 0 || !strings.Contains(got, "with sudo") || strings.Contains(got, "not joined") {
			t.Errorf("%s exited with %d and printed %q, want advice to use sudo", command, code, got)
		}
	}
}
