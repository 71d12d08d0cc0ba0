//go:build !linux

package hosts

import "fmt"

var errNotLinux = fmt.Errorf("%w: they need Linux", ErrRefused)

// Main runs the tests. On this system, they can make no hosts.
func Main(m interface{ Run() int }) int { return m.Run() }

// Do returns ErrRefused.
func (h *Host) Do(func() error) error { return errNotLinux }

func (h *Host) create() error { return errNotLinux }
