// Package conformance runs the protocol conformance checks against beckon-agent
// and tests the reference agent in scripts/curl-agent.sh.
package conformance
