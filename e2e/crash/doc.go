// Package crash kills the server and agent binaries at each crash point (a call
// to fault.At) and verifies that they recover.
package crash
