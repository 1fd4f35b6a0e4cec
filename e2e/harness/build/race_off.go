//go:build !race

package build

// Race reports whether the test was built with the race detector.
const Race = false
