//go:build !linux

package disk

import "errors"

// Sync is a no-op on systems without syncfs.
func Sync(string) error { return nil }

// Exchange requires Linux.
func Exchange(string, string) error { return errors.ErrUnsupported }
