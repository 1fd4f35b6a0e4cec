//go:build !race

package build

// Race says that the test runs without the race detector.
const Race = false
