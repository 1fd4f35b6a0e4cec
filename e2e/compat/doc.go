// Package compat tests this version together with an earlier one, the baseline:
// mixed versions, upgrades and downgrades.
package compat
