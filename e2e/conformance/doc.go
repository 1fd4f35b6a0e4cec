// Package conformance runs the protocol conformance suite against beckon-agent
// and tests the reference agent in scripts/curl-agent.sh.
package conformance
