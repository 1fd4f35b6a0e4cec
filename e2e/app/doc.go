// Package app tests Compose apps end to end, by running software such as nginx
// and Redis on Docker or Podman daemons that the tests start.
package app
