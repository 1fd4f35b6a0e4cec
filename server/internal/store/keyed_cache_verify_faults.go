//go:build faults

package store

import "testing"

// verifyCacheHitsByDefault returns the default for [Store.VerifyCacheHits] in builds
// with the faults tag. It is true only in test binaries, so that the verification does
// not slow down the server binary in benchmarks.
func verifyCacheHitsByDefault() bool { return testing.Testing() }
