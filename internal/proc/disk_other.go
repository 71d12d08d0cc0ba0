//go:build !linux

package proc

import "errors"

// CanSimulateFullDisk reports whether this system supports SimulateFullDisk.
const CanSimulateFullDisk = false

// SimulateFullDisk returns errors.ErrUnsupported, because this system lacks prlimit.
func (p *Process) SimulateFullDisk(bool) error { return errors.ErrUnsupported }
