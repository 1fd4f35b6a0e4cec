package kubecli

import (
	"testing"

	"github.com/beckon-fleet/beckon/internal/cmdline/cmdlinetest"
)

//go:generate go test -run TestReferenceIsUpToDate . -update

func TestReferenceIsUpToDate(t *testing.T) {
	cmdlinetest.CheckReference(t, NewApp(), "../../../docs/cli")
}
