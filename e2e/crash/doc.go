// Package crash kills the server and agent binaries at each crash point and
// verifies that they recover.
package crash
