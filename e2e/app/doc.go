// Package app tests Compose apps end to end, with real software on private
// container engines.
package app
