package launcher

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/beckon-fleet/beckon/agent/internal/versions"
)

func TestTrialDeadline(t *testing.T) {
	tests := []struct {
		name       string
		extensions int // one every 45 minutes
		want       time.Duration
	}{
		{"no extension", 0, time.Hour},
		{"overloaded for a while", 2, 2*time.Hour + 30*time.Minute},
		{"overloaded permanently", 10, maxTrial},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := &launcher{cfg: Config{Timeout: time.Hour}, dir: versions.In(t.TempDir())}
				r := versions.Record{Trial: &versions.Trial{Version: versions.Version{SHA256: strings.Repeat("a", 64)}}}
				result := make(chan time.Duration, 1)
				for i := 0; i <= tt.extensions; i++ {
					next := r.Clone()
					next.Trial.Extensions = i
					if err := l.dir.Save(next); err != nil {
						t.Fatal(err)
					}
					if i == 0 {
						go func() { result <- l.watch(t.Context(), r, nil) }()
					}
					time.Sleep(45*time.Minute + time.Millisecond)
				}
				if got := <-result; (got - tt.want).Abs() > time.Minute {
					t.Errorf("watch() = %v, want %v", got, tt.want)
				}
			})
		})
	}
}

func TestDetectHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		alive, started := make(chan os.Signal, 1), time.Now()
		go func() {
			for range 10 {
				time.Sleep(6 * time.Minute) // more than the longest backoff
				alive <- aliveSignal
			}
		}()
		if hung := detectHang(alive, nil, HangTimeout); !hung || time.Since(started) != time.Hour+HangTimeout {
			t.Errorf("detectHang() = %v after %v, want true after %v", hung, time.Since(started), time.Hour+HangTimeout)
		}
	})
}
