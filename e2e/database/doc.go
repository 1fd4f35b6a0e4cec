// Package database tests managed databases and backups end to end, with real
// PostgreSQL containers on private container engines.
package database
