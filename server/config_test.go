package server

import (
	"testing"
	"time"
)

func TestLongRetentionDoesNotOverflow(t *testing.T) {
	cfg, err := Config{DataDir: "data", RetentionDays: 200_000}.withDefaults()
	const century = 100 * 365 * 24 * time.Hour
	if age := time.Duration(cfg.RetentionDays) * 24 * time.Hour; err != nil || age < century {
		t.Errorf("retention = %v, %v; want at least a century", age, err)
	}
}
