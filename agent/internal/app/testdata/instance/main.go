// Instance is a scriptable workload for tests. Its arguments are steps, which
// it executes in order:
//
//	echo TEXT          write a line to stdout
//	echo-stderr TEXT   write a line to stderr
//	wait D             sleep for duration D
//	ignore-term        ignore SIGTERM
//	oom                allocate memory until killed
//	env                print the environment, one variable per line
//	raw                print control characters, invalid UTF-8 and a long line
//	serve              serve $TEXT over HTTP on $PORT until SIGTERM
//	tick D N           print "tick 1" to "tick N" at interval D
//	flood N            print N MiB of lines
//	whoami             print the UID, GID, groups and working directory
//	child              start a detached process that ignores SIGTERM
//	exit N             exit with code N
//	pause              wait until the file ./resume exists
//	exit-first-run N   on the first run only, pause and then exit with code N
//	exit-on-restart N  on every later run, exit with code N
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func main() {
	for steps := os.Args[1:]; len(steps) > 0; {
		used, err := step(steps[0], append(steps[1:], "", ""))
		if err != nil {
			fmt.Fprintln(os.Stderr, "instance:", err)
			os.Exit(99)
		}
		steps = steps[1+used:]
	}
}

// step executes one step and returns the number of arguments it consumed.
func step(name string, args []string) (used int, err error) {
	switch name {
	case "echo":
		_, err = fmt.Println(args[0])
		return 1, err
	case "echo-stderr":
		_, err = fmt.Fprintln(os.Stderr, args[0])
		return 1, err
	case "wait":
		return 1, wait(args[0])
	case "ignore-term":
		signal.Ignore(syscall.SIGTERM)
		return 0, nil
	case "oom":
		return 0, exhaustMemory()
	case "env":
		_, err = fmt.Println(strings.Join(os.Environ(), "\n"))
		return 0, err
	case "raw":
		_, err = fmt.Print("\x1b[31mred\x1b[0m \x07bell\xff \u202eend\n" + strings.Repeat("x", 9000) + "\n")
		return 0, err
	case "serve":
		return 0, serve()
	case "tick":
		return 2, tick(args[0], args[1])
	case "flood":
		return 1, flood(args[0])
	case "whoami":
		return 0, whoami()
	case "child":
		return 0, child()
	case "exit":
		return 1, exit(args[0])
	case "pause":
		return 0, pause()
	case "exit-first-run":
		return 1, exitFirstRun(args[0])
	case "exit-on-restart":
		return 1, exitOnRestart(args[0])
	}
	return 0, fmt.Errorf("unknown step %q", name)
}

func exit(code string) error {
	n, err := strconv.Atoi(code)
	if err == nil {
		os.Exit(n)
	}
	return err
}

func exhaustMemory() error {
	var all [][]byte
	for {
		more := make([]byte, 1<<20)
		for i := range more {
			more[i] = 1
		}
		all = append(all, more)
		if len(all) > 4096 {
			return errors.New("allocated 4 GiB without being killed")
		}
	}
}

func wait(duration string) error {
	d, err := time.ParseDuration(duration)
	time.Sleep(d)
	return err
}

func tick(duration, times string) error {
	n, err := strconv.Atoi(times)
	for i := 1; i <= n && err == nil; i++ {
		fmt.Println("tick", i)
		err = wait(duration)
	}
	return err
}

func flood(size string) error {
	n, err := strconv.Atoi(size)
	out := bufio.NewWriter(os.Stdout)
	for i := range n << 13 { // lines of 128 bytes
		fmt.Fprintf(out, "%127d\n", i)
	}
	return errors.Join(err, out.Flush())
}

func whoami() error {
	groups, err := os.Getgroups()
	if err != nil {
		return err
	}
	dir, err := os.Getwd()
	fmt.Println("whoami", os.Geteuid(), os.Getegid(), groups, dir)
	return err
}

func child() error {
	cmd := exec.Command("/proc/self/exe", "ignore-term", "echo", "child", "wait", "1h")
	cmd.Stdout, cmd.SysProcAttr = os.Stdout, &syscall.SysProcAttr{Setsid: true}
	return cmd.Start()
}

// pause blocks until the test creates the resume file.
func pause() error {
	for {
		_, err := os.Stat("resume")
		if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func exitFirstRun(code string) error {
	restarted, err := startedBefore()
	if err != nil || restarted {
		return err
	}
	if err := pause(); err != nil {
		return err
	}
	return exit(code)
}

func exitOnRestart(code string) error {
	restarted, err := startedBefore()
	if err != nil || !restarted {
		return err
	}
	return exit(code)
}

// startedBefore records this run and reports whether there was an earlier one.
func startedBefore() (bool, error) {
	err := os.Mkdir("started", 0o700) // in a container the working directory is /
	if errors.Is(err, fs.ErrExist) {
		return true, nil
	}
	return false, err
}

// serve implements minimal HTTP by hand, because net/http is slow to compile.
func serve() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	listener, err := net.Listen("tcp", ":"+os.Getenv("PORT"))
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	for {
		conn, err := listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return err
		}
		go respond(conn)
	}
}

func respond(conn net.Conn) {
	defer conn.Close()
	_, _ = conn.Read(make([]byte, 4096))
	text := os.Getenv("TEXT")
	fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s", len(text), text)
}
