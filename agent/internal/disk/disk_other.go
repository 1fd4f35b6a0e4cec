//go:build !linux

package disk

// Sync is a no-op on systems without syncfs.
func Sync(string) error { return nil }
