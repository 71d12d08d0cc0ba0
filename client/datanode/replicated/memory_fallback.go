package replicated

import (
	"errors"
	"os"

	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// fallbackFile is the snapshot of the previous build, while this build has not shown that it can
// apply the log. If it is blocked, the previous build must run again, and may lack its format.
const fallbackFile = "snapshot-fallback"

// keepFallback creates, keeps or deletes the fallbackFile before a snapshot is saved. The caller
// has the turn.
func (b *memoryBackend) keepFallback() error {
	r := b.r
	mayGoBack := r.mayNeedPreviousBuild()
	if mayGoBack && b.author == r.s.build.name { // an earlier save has kept it
		return nil
	}
	if err := os.RemoveAll(r.path(fallbackFile)); err != nil || !mayGoBack {
		return err
	}
	if err := os.Link(r.path(snapshotFile), r.path(fallbackFile)); err != nil {
		r.logger.Warn("the snapshot of the previous build is not kept", "error", err)
	}
	return nil
}

// restoreOrFallBack reads the replica's snapshot. If the program can't, it goes back to the
// fallbackFile, provided that it can read that one, and the log has all later entries.
func (b *memoryBackend) restoreOrFallBack() (memoryMachine, *datanodepb.SnapshotHeader, error) {
	r := b.r
	m, header, err := b.restore(r.path(snapshotFile), r.info)
	if blocked := asBlockage(err); blocked == nil || blocked.NeededDataVersion != 0 || !r.log.Has(positionOf(header)) {
		return m, header, err
	}
	older, olderHeader, unusable := b.restore(r.path(fallbackFile), r.info)
	if unusable != nil {
		return m, header, err
	}
	if !r.log.Has(positionOf(olderHeader)) || r.replaceSnapshot(r.path(fallbackFile)) != nil {
		return m, header, errors.Join(err, older.close())
	}
	r.logger.Info("the program can't read the last snapshot, and applies the log after the one before", "sequence", olderHeader.GetSequence())
	return older, olderHeader, nil
}
