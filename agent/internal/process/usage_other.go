//go:build !linux

package process

// usage is implemented only on Linux.
func usage([]int) map[int]Usage { return nil }
