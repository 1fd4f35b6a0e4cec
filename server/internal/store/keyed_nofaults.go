//go:build !faults

package store

func verifyCacheHitsByDefault() bool { return false }
