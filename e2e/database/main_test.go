package database

import (
	"testing"

	"github.com/beckon-fleet/beckon/e2e/harness/suite"
)

func TestMain(m *testing.M) { suite.Main(m) }
