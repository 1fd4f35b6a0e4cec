// Package soak contains load tests and long-running, real-time tests.
package soak
