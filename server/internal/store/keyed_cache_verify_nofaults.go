//go:build !faults

package store

// verifyCacheHitsByDefault reports whether a [KeyedCache] compares every cache hit with
// the database. It is false in normal builds, which lack the faults tag. See
// [Store.VerifyCacheHits].
func verifyCacheHitsByDefault() bool { return false }
