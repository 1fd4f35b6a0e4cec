// Package system tests the server and agent on real sockets, disks and Docker.
package system
