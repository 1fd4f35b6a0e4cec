// Package crash kills the server and agent binaries at each crash point (a call
// to fault.CrashPoint) and verifies that they recover.
package crash
