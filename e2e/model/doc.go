// Package model checks the command delivery guarantees against fixed and
// generated fault scenarios, using the real server and agent under
// testing/synctest.
package model
