// Package model checks the guarantees of command delivery and of the reconciler
// against fixed and generated fault scenarios, using the real server and agent
// under testing/synctest.
package model
