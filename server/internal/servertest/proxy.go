package servertest

import (
	"testing"

	"github.com/beckon-fleet/beckon/server/internal/store/storetest"
)

// PairBehindProxy is like [Pair], but b reaches the database through a proxy that can
// inject faults.
func PairBehindProxy(t *testing.T) (a, b *Fleet, proxy *storetest.Proxy) {
	t.Helper()
	t.Parallel()
	url := storetest.MigratedPostgres(t)
	a, proxy = New(t, url), storetest.NewProxy(t, url)
	b = open(t, proxy.URL, a.dir, a.Clock)
	a.connect(t)
	b.connect(t)
	return a, b, proxy
}
