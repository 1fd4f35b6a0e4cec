package local

import "golang.org/x/sys/unix"

func userAt(socket int) (int, error) {
	who, err := unix.GetsockoptXucred(socket, unix.SOL_LOCAL, unix.LOCAL_PEERCRED)
	if err != nil {
		return 0, err
	}
	return int(who.Uid), nil
}
