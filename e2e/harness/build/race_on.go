//go:build race

package build

// Race reports whether the test was built with the race detector. If so,
// [Binaries] enables it too, which lets both builds share the build cache.
const Race = true
