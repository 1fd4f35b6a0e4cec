// Package mesh tests the WireGuard mesh on a simulated internet, with nftables NAT
// routers and real firewalls, Docker engines and Caddy.
package mesh
