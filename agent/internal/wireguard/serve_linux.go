package wireguard

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun"
)

// Serve runs wireguard-go on an existing TUN device until the device is deleted. Its
// arguments are the interface's name, the runtime directory and a user ID.
//
// The process must start as root, and do nothing else. Root is needed to attach to
// the device, to bind a low port and to enlarge the socket buffers beyond
// net.core.rmem_max. Serve switches to the given user before it loads any keys.
func Serve(args []string) error {
	if len(args) != 3 {
		return errors.New("expected an interface, a directory and a user ID")
	}
	name, dir := args[0], args[1]
	uid, err := strconv.Atoi(args[2])
	if err != nil {
		return fmt.Errorf("invalid user ID: %w", err)
	}
	// Listen before reading the configuration file. The agent saves each update to the
	// file and then sends it to the socket, so this process cannot miss an update.
	_ = os.Remove(filepath.Join(dir, socketFile)) // left by a crash, if it exists
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(dir, socketFile)})
	if err != nil {
		return err
	}
	defer listener.Close()
	config, err := os.ReadFile(filepath.Join(dir, configFile))
	if err != nil {
		return err
	}
	listenPort, keys, _ := strings.Cut(string(config), "\n")
	dev, err := openDevice(name, listenPort)
	if err != nil {
		return err
	}
	defer dev.Close()
	if err := dropPrivileges(uid); err != nil {
		return fmt.Errorf("switch to user %d: %w", uid, err)
	}
	if err := dev.IpcSet(keys); err != nil {
		return err
	}
	go func() {
		<-dev.Wait()
		_ = listener.Close() // interrupts Accept
	}()
	for {
		client, err := listener.Accept()
		if err != nil {
			return fmt.Errorf("interface %s was closed: %w", name, err)
		}
		go dev.IpcHandle(client)
	}
}

// openDevice attaches to the TUN device, applies setting and opens the UDP sockets.
// setting is one line of WireGuard's configuration protocol (UAPI).
func openDevice(name, setting string) (*device.Device, error) {
	link, err := net.InterfaceByName(name)
	if err != nil {
		return nil, fmt.Errorf("find interface %s: %w", name, err)
	}
	tunDevice, err := tun.CreateTUN(name, link.MTU)
	if err != nil {
		return nil, fmt.Errorf("attach to interface %s: %w", name, err)
	}
	log := device.NewLogger(device.LogLevelError, "")
	dev := device.NewDevice(newAlwaysUpTUN(tunDevice), conn.NewDefaultBind(), log)
	if err = dev.IpcSet(setting); err == nil {
		err = dev.Up()
	}
	if err != nil {
		dev.Close()
		return nil, err
	}
	return dev, nil
}

// alwaysUpTUN hides changes of the link state from wireguard-go, which would react
// by reopening its sockets without the privileges that it had at first.
type alwaysUpTUN struct {
	tun.Device
	events chan tun.Event
}

func newAlwaysUpTUN(d tun.Device) alwaysUpTUN {
	events := make(chan tun.Event)
	go func() {
		defer close(events)
		for event := range d.Events() {
			events <- event & tun.EventMTUUpdate
		}
	}()
	return alwaysUpTUN{d, events}
}

func (t alwaysUpTUN) Events() <-chan tun.Event { return t.events }

// dropPrivileges switches all threads to the user and group with the given ID.
func dropPrivileges(id int) error {
	if err := errors.Join(syscall.Setgroups(nil), syscall.Setgid(id), syscall.Setuid(id)); err != nil {
		return err
	}
	// Changing the user clears the parent-death signal, which kills the process
	// along with its supervisor, so set it again. The setting belongs to a thread,
	// which must therefore stay alive.
	runtime.LockOSThread()
	return unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(unix.SIGKILL), 0, 0, 0)
}
