//go:build !linux

package mesh

import (
	"errors"
	"net/netip"
)

func inspectHost(string, []netip.Addr) (hostNetwork, error) {
	return hostNetwork{}, errors.ErrUnsupported
}
