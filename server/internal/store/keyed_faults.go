//go:build faults

package store

import "testing"

// verifyCacheHitsByDefault is true only in test binaries, so that it does not slow
// down the server binary in benchmarks.
func verifyCacheHitsByDefault() bool { return testing.Testing() }
