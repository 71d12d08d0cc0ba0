//go:build !linux

package proc

import "errors"

// CanFillDisk reports whether this system supports FillDisk.
const CanFillDisk = false

// FillDisk returns errors.ErrUnsupported, because this system lacks prlimit.
func (p *Process) FillDisk(bool) error { return errors.ErrUnsupported }
