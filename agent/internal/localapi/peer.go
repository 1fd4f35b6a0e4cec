package localapi

import (
	"errors"
	"net"
)

// peerUID returns the user ID of the process at the other end of c.
func peerUID(c *net.UnixConn) (uid int, err error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, err
	}
	var credErr error
	err = raw.Control(func(fd uintptr) { uid, credErr = socketPeerUID(int(fd)) })
	return uid, errors.Join(err, credErr)
}
