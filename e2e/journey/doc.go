// Package journey tests the life cycle of one app, from installing its first node to
// recovering the app on another node. It runs only under make test-full.
package journey
