package proc

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// CanSimulateFullDisk reports whether this system supports SimulateFullDisk.
const CanSimulateFullDisk = true

// SimulateFullDisk turns the simulation of a full disk on or off for the process. File writes fail,
// but reads, renames and deletes still work. It sets RLIMIT_FSIZE to 0, which needs neither root
// nor a separate file system.
func (p *Process) SimulateFullDisk(full bool) error {
	var limit unix.Rlimit
	if err := unix.Prlimit(p.PID(), unix.RLIMIT_FSIZE, nil, &limit); err != nil {
		return fmt.Errorf("limit of file sizes of %s: %w", p.Name, err)
	}
	limit.Cur = limit.Max
	if full {
		limit.Cur = 0
	}
	if err := unix.Prlimit(p.PID(), unix.RLIMIT_FSIZE, &limit, nil); err != nil {
		return fmt.Errorf("limit the file sizes of %s: %w", p.Name, err)
	}
	return nil
}
