package proc

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// CanFillDisk reports whether this system supports FillDisk.
const CanFillDisk = true

// FillDisk makes every write of the process to a file fail, as on a full disk, or lets them succeed
// again. The process can still read, rename and delete files. The kernel limits the size of files
// to 0 bytes for this process only. That needs no root privileges and no separate file system.
func (p *Process) FillDisk(full bool) error {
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
