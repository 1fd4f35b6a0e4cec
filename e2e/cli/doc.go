// Package cli runs the command-line transcripts in testdata against the
// compiled binaries.
package cli
