// Package repo checks the structure of the repository: import rules, references
// to documentation, and that every endpoint and command kind is wired up and
// tested.
package repo
