// Package journey follows one app from the installation of its node to its
// recovery on another. It runs only under make test-full.
package journey
