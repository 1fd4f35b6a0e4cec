//go:build !linux

package cgroup

import "errors"

type oomCounter struct{}

func newOOMCounter(string) (*oomCounter, error) { return nil, errors.ErrUnsupported }
func (*oomCounter) count() uint64               { return 0 }
func (*oomCounter) close() error                { return nil }
