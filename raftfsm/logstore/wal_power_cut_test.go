package logstore

import (
	"github.com/hashicorp/go-hclog"

	"github.com/metasrv/metasrv/raftfsm/internal/disktest"
)

// smallSegment is the size of segments that are often full.
const smallSegment = 8 << 10

// watchedWAL returns the options of a log with small segments on a disk.
func watchedWAL(disk *disktest.WALDisk) WALOptions {
	return WALOptions{SegmentBytes: smallSegment, logger: hclog.NewNullLogger(), AroundMeta: disk.WrapMetaWrite, Files: disk.WrapVFS}
}
