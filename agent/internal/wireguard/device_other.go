//go:build !linux

package wireguard

import (
	"context"
	"errors"
)

var errNotLinux = errors.New("WireGuard is supported only on Linux")

// Device is a WireGuard interface, which cannot exist on this system.
type Device struct{}

// NewDevice returns a Device.
func NewDevice(Options) *Device { return &Device{} }

// Up returns an error.
func (*Device) Up(context.Context, Config) (Status, error) { return Status{}, errNotLinux }

// Status returns the zero value.
func (*Device) Status() (Status, error) { return Status{}, nil }

// SetPeers returns an error.
func (*Device) SetPeers(Status, []Peer) error { return errNotLinux }

// Remove does nothing.
func (*Device) Remove(context.Context) error { return nil }

// Serve returns an error.
func Serve([]string) error { return errNotLinux }
