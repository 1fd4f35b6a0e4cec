// Package fleet tests rollouts and scheduling on several nodes, each with its own
// container engine.
package fleet
