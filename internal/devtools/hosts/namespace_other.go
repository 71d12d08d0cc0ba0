//go:build !linux

package hosts

import (
	"fmt"
	"testing"
)

var errNotLinux = fmt.Errorf("%w: they need Linux", ErrRefused)

// Main runs the tests. On this system, they can make no hosts.
func Main(m *testing.M) int { return m.Run() }

// Do returns ErrRefused.
func (h *Host) Do(func() error) error { return errNotLinux }

func (h *Host) create() error { return errNotLinux }
