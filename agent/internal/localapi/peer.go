package localapi

import (
	"errors"
	"net"
)

// peer is the user at the other end, as the kernel says.
func peer(c *net.UnixConn) (user int, err error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, err
	}
	var failed error
	err = raw.Control(func(fd uintptr) { user, failed = userAt(int(fd)) })
	return user, errors.Join(err, failed)
}
