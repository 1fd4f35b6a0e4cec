//go:build faults

package store

import "testing"

// verifyCacheHitsByDefault excludes the server binary, which benchmarks measure.
func verifyCacheHitsByDefault() bool { return testing.Testing() }
