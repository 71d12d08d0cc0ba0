package replicated

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// A small snapshot of a complete target is the only entry of its log, until the switch or the next
// start. So all targets of a table share a sync in the pause.
const (
	// preparedEpoch is the lowest epoch of that entry. No leader reaches it.
	preparedEpoch = 1 << 63
	// A snapshot above maxPreparedBytes goes to its file at once.
	maxPreparedBytes = 64 << 10
	// The prepared snapshots of a node take at most a quarter of its disk reserve, because their
	// files are written after the switch.
	maxPreparedLimit, preparedLimitsPerDisk = 16 << 20, 32
)

func (r *replica) logHasSnapshot() bool { return r.log.End().Epoch >= preparedEpoch }

// savePrepared is saveSnapshot for a target whose snapshot fits into memory. Its log must be empty.
func (r *replica) savePrepared(header *datanodepb.SnapshotHeader, writeData func(io.Writer) error) error {
	header.RegionId = uint64(r.info.Region)
	var data bytes.Buffer
	if err := encodeSnapshot(&data, header, writeData); err != nil {
		return err
	}
	if data.Len() > maxPreparedBytes || r.countPrepared(data.Len()) > r.s.storage.preparedLimit {
		r.countPrepared(0)
		return r.saveEncoded(data.Bytes())
	}
	// The epoch is random, because the log takes entries with the same position to be equal.
	err := r.log.TryAppend(datanode.Position{}, []*datanodepb.Entry{{Epoch: preparedEpoch | rand.Uint64(), Value: data.Bytes()}})
	if errors.Is(err, sharedlog.ErrFull) { // the switch must not wait for room
		r.countPrepared(0)
		return r.saveEncoded(data.Bytes())
	}
	return err
}

// countPrepared sets the bytes that the replica must write after the switch, and returns their sum
// for the node.
func (r *replica) countPrepared(size int) int64 {
	return r.s.storage.preparedBytes.Add(int64(size) - r.preparedBytes.Swap(int64(size)))
}

func (r *replica) saveEncoded(snapshot []byte) error {
	return r.withTempSnapshot(func(w io.Writer) error {
		_, err := w.Write(snapshot)
		return err
	}, r.replaceSnapshot)
}

// discardPrepared removes the prepared snapshot from the log, so the next start loads the file.
func (r *replica) discardPrepared() error {
	if !r.logHasSnapshot() {
		return nil
	}
	if err := r.log.Reset(datanode.Position{}); err != nil {
		return err
	}
	r.countPrepared(0)
	return nil
}

// copyPreparedToFile writes the snapshot in the log, if any, to its file. The caller holds r.turn.
func (r *replica) copyPreparedToFile() error {
	if !r.logHasSnapshot() {
		return nil
	}
	_, entries, err := r.log.Read(0, 1, maxPreparedBytes)
	if err != nil {
		return fmt.Errorf("%w: the snapshot of the new region: %w", sharedlog.ErrDamaged, err)
	}
	return r.saveEncoded(entries[0].GetValue())
}

// recoverPrepared moves a snapshot from the log to its file, before the file is loaded.
func (r *replica) recoverPrepared() error {
	if !r.logHasSnapshot() {
		return nil
	}
	entryLost, switchLost := r.log.Start().Seq > 0, r.info.HasRole
	if (entryLost || switchLost || r.log.EndLost()) && !r.acceptsLoss() {
		return fmt.Errorf("%w: it lacks the last state of the new region", sharedlog.ErrDamaged)
	}
	if !entryLost && (!switchLost || r.hasLostState()) {
		if err := r.copyPreparedToFile(); err != nil {
			return err
		}
	}
	return r.discardPrepared()
}

// hasLostState reports whether the snapshot file is damaged or missing, and no engine has the rows.
func (r *replica) hasLostState() bool {
	if r.s.storage.engine != nil {
		return false
	}
	file, err := openVerified(r.path(snapshotFile))
	if err == nil {
		err = file.Close()
	}
	return errors.Is(err, errSnapshotChecksum) || errors.Is(err, fs.ErrNotExist)
}
