package process

import (
	"bytes"
	"os"
	"strconv"
	"time"
)

// clockTick is the unit of CPU times in /proc (1/USER_HZ).
const clockTick = 10 * time.Millisecond

// usage returns, by PID, the total resource usage of the Unix session that each of
// pids belongs to. It scans /proc once. An instance's processes share a session. The
// session leader is the instance's supervisor, which is not counted.
func usage(pids []int) map[int]Usage {
	dir, err := os.Open("/proc")
	if err != nil {
		return nil
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return nil
	}
	sessionByPID, bySession := map[int]int{}, map[int]Usage{}
	buffer := make([]byte, 1024)
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil {
			continue
		}
		session, used, ok := readStat(pid, buffer)
		if !ok || session == pid {
			continue
		}
		sessionByPID[pid] = session
		used.CPU += bySession[session].CPU
		used.MemBytes += bySession[session].MemBytes
		bySession[session] = used
	}
	found := map[int]Usage{}
	for _, pid := range pids {
		if session, ok := sessionByPID[pid]; ok {
			found[pid] = bySession[session]
		}
	}
	return found
}

// readStat parses /proc/<pid>/stat. The CPU time includes reaped children.
func readStat(pid int, buffer []byte) (session int, u Usage, ok bool) {
	file, err := os.Open("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return 0, u, false // exited
	}
	defer file.Close()
	n, err := file.Read(buffer)
	if err != nil {
		return 0, u, false
	}
	line := buffer[:n]
	line = line[bytes.LastIndexByte(line, ')')+1:] // skip the command name, which can contain any character
	index := 0
	for field := range bytes.FieldsSeq(line) {
		value, _ := strconv.ParseInt(string(field), 10, 64) // the first field, state, is not a number
		switch index {
		case 3:
			session = int(value)
		case 11, 12, 13, 14: // utime, stime, cutime, cstime
			u.CPU += time.Duration(value) * clockTick
		case 21: // rss
			u.MemBytes = value * int64(os.Getpagesize())
		}
		index++
	}
	return session, u, index > 21
}
