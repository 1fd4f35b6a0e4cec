package git

import (
	"errors"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"syscall"
	"time"
)

const connectTimeout = 20 * time.Second

var errForbiddenAddress = errors.New("link-local and cloud metadata addresses are not allowed")

// checkHost refuses the names and addresses of cloud metadata services. Private and
// loopback addresses are allowed, because many git hosts use them.
func checkHost(host string) error {
	metadata := []string{"metadata.google.internal", "fd00:ec2::254", "100.100.100.200", "168.63.129.16"}
	ip, err := netip.ParseAddr(host)
	if err == nil {
		host = ip.Unmap().WithZone("").String()
	}
	if ip.Unmap().IsLinkLocalUnicast() || slices.Contains(metadata, host) {
		return errForbiddenAddress
	}
	return nil
}

// newDialer returns a dialer that checks each address after name resolution.
func newDialer() *net.Dialer {
	return &net.Dialer{Timeout: connectTimeout, Control: func(_, address string, _ syscall.RawConn) error {
		host, _, err := net.SplitHostPort(address)
		return errors.Join(err, checkHost(host))
	}}
}

func newTransport() *http.Transport {
	return &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: newDialer().DialContext, DisableKeepAlives: true,
		TLSHandshakeTimeout: connectTimeout, ResponseHeaderTimeout: 2 * time.Minute,
	}
}
