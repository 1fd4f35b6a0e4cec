// Package proxy runs the agent binary behind real forward and reverse proxies.
package proxy
