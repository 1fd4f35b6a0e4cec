// Package build tests deploys from source and the built-in registry end to end, with
// a real git server, BuildKit and a private container engine for each node.
package build
