// Package ha tests several servers that share a PostgreSQL database, behind HAProxy.
// See docs/high-availability.md.
package ha
