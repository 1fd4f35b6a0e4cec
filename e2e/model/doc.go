// Package model checks the guarantees of command delivery, the reconciler and the
// rollout controller against fixed and generated fault scenarios, using the real
// server and agent under testing/synctest.
package model
