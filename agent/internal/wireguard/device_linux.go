package wireguard

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"

	"github.com/vishvananda/netlink"
)

// A driver configures the WireGuard implementation behind an existing interface.
type driver interface {
	status() (Status, error)
	// configure sets the key and the listen port. It may remove all peers.
	configure(context.Context, Config) error
	apply(peerDiff) error
}

// Device is a WireGuard interface that may not exist yet. Changing it requires
// root. It is not safe for concurrent use.
type Device struct {
	name      string
	userspace *userspaceDriver
	// forceUserspace lets tests use both drivers on one kernel.
	forceUserspace bool
}

// NewDevice returns a Device. It changes nothing on the machine.
func NewDevice(opts Options) *Device {
	return &Device{name: opts.Name, userspace: newUserspaceDriver(opts)}
}

// Up creates or repairs the interface and returns its status. It changes only what
// differs from cfg, so calling it again does not disturb traffic. Call
// [Device.SetPeers] next, because a repair or a new key or port may remove all
// peers. It returns [ErrPortInUse] if the listen port is taken.
func (d *Device) Up(ctx context.Context, cfg Config) (Status, error) {
	link, err := d.link()
	if err == nil && link == nil {
		link, err = d.create(ctx, cfg)
	}
	if err == nil {
		err = configureLink(link, cfg)
	}
	if err != nil {
		return Status{}, fmt.Errorf("set up interface %s: %w", d.name, err)
	}
	drv := d.driverFor(link)
	s, err := drv.status()
	if err == nil && cfg.ListenPort != 0 && cfg.ListenPort != s.ListenPort {
		if err := checkPort(ctx, cfg.ListenPort); err != nil {
			return Status{}, err
		}
	} else if err == nil && s.PublicKey == cfg.PrivateKey.PublicKey() {
		return s, nil
	}
	if err := drv.configure(ctx, cfg); err != nil {
		return Status{}, fmt.Errorf("configure interface %s: %w", d.name, err)
	}
	return drv.status()
}

// Status returns the state of the interface, or the zero value if it does not exist.
func (d *Device) Status() (Status, error) {
	link, err := d.link()
	if err != nil || link == nil {
		return Status{}, err
	}
	return d.driverFor(link).status()
}

// SetPeers adds, changes and removes peers, given the interface's latest status. The
// sessions of the remaining peers continue. A zero Endpoint leaves a peer's
// endpoint as it is.
func (d *Device) SetPeers(current Status, peers []Peer) error {
	diff := diffPeers(current.Peers, peers)
	if len(diff.remove)+len(diff.set) == 0 {
		return nil
	}
	var drv driver = kernelDriver(d.name)
	if current.Driver == Userspace {
		drv = d.userspace
	}
	if err := drv.apply(diff); err != nil {
		return fmt.Errorf("update the peers of interface %s: %w", d.name, err)
	}
	return nil
}

// Remove deletes the interface, if it exists, and stops the userspace WireGuard
// process, if there is one.
func (d *Device) Remove(ctx context.Context) error {
	link, err := d.link()
	if link != nil {
		if err = netlink.LinkDel(link); errors.Is(err, syscall.ENODEV) {
			err = nil
		}
	}
	if err = errors.Join(err, d.userspace.stop(ctx)); err != nil {
		return fmt.Errorf("remove interface %s: %w", d.name, err)
	}
	return nil
}

// link returns nil if the interface does not exist.
func (d *Device) link() (netlink.Link, error) {
	link, err := netlink.LinkByName(d.name)
	if _, missing := errors.AsType[netlink.LinkNotFoundError](err); missing {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if kind := link.Type(); kind != "wireguard" && kind != "tuntap" {
		return nil, fmt.Errorf("another interface, of type %s, has this name: rename or delete it", kind)
	}
	return link, nil
}

func (d *Device) driverFor(link netlink.Link) driver {
	if link.Type() == "wireguard" {
		return kernelDriver(d.name)
	}
	return d.userspace
}

func (d *Device) create(ctx context.Context, cfg Config) (netlink.Link, error) {
	if err := d.userspace.stop(ctx); err != nil { // left over from a deleted interface
		return nil, err
	}
	if err := checkPort(ctx, cfg.ListenPort); err != nil {
		return nil, err
	}
	attrs := netlink.NewLinkAttrs()
	attrs.Name = d.name
	err := error(syscall.EOPNOTSUPP)
	if !d.forceUserspace {
		err = netlink.LinkAdd(&netlink.Wireguard{LinkAttrs: attrs}) // loads the module if necessary
	}
	if errors.Is(err, syscall.EOPNOTSUPP) {
		// The TUN device is persistent, so its address and the sockets that are bound
		// to it survive a crash of the process.
		err = netlink.LinkAdd(&netlink.Tuntap{
			LinkAttrs: attrs, Mode: netlink.TUNTAP_MODE_TUN, Flags: netlink.TUNTAP_NO_PI | netlink.TUNTAP_VNET_HDR,
		})
		if err != nil {
			err = fmt.Errorf("the kernel has no WireGuard module, and /dev/net/tun cannot be used: %w", err)
		}
	}
	if err != nil {
		return nil, err
	}
	return netlink.LinkByName(d.name)
}

// configureLink sets the MTU and the address, and brings the link up.
func configureLink(link netlink.Link, cfg Config) error {
	if link.Attrs().MTU != cfg.MTU {
		if err := netlink.LinkSetMTU(link, cfg.MTU); err != nil {
			return fmt.Errorf("set MTU %d: %w", cfg.MTU, err)
		}
	}
	if err := setAddress(link, cfg.Address.String()); err != nil {
		return fmt.Errorf("set address %s: %w", cfg.Address, err)
	}
	if link.Attrs().Flags&net.FlagUp == 0 {
		return netlink.LinkSetUp(link)
	}
	return nil
}

// setAddress makes cidr the link's only IPv4 address.
func setAddress(link netlink.Link, cidr string) error {
	want, err := netlink.ParseAddr(cidr)
	if err != nil {
		return err
	}
	addresses, err := netlink.AddrList(link, netlink.FAMILY_V4)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) { // a partial list is harmless
		return err
	}
	found := false
	for _, address := range addresses {
		if address.Equal(*want) {
			found = true
		} else if err := netlink.AddrDel(link, &address); err != nil {
			return err
		}
	}
	if found {
		return nil
	}
	return netlink.AddrReplace(link, want)
}

// checkPort returns an error if a UDP port cannot be bound.
func checkPort(ctx context.Context, port int) error {
	conn, err := new(net.ListenConfig).ListenPacket(ctx, "udp", fmt.Sprintf(":%d", port))
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("UDP port %d is %w", port, ErrPortInUse)
	}
	if err != nil {
		return err
	}
	return conn.Close()
}
