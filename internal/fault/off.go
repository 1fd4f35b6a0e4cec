//go:build !faults

// Package fault provides named crash points for tests. They are active only in
// binaries built with -tags faults.
package fault

// CrashPoint does nothing without the faults build tag.
func CrashPoint(string) {}
