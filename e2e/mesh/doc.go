// Package mesh tests the WireGuard mesh on a simulated internet, with real NAT
// routers, firewalls, Docker engines and Caddy.
package mesh
