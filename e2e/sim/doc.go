// Package sim tests the real server and agent in one process, on an in-memory
// network and under the fake clock of testing/synctest. In these tests
// time.Sleep advances the fake clock and takes no real time.
package sim
