package replicated

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// writeIDLifetime is how long the result of a write is kept for its retries.
const writeIDLifetime = time.Minute

var errClosed = metasrv.ErrNotReady.With("the replica is closed")

// replica implements datanode.Replica with a log, a snapshot file, and a state machine that has
// only committed entries.
type replica struct {
	s     *service
	info  datanode.ReplicaInfo
	log   *entryLog
	queue writeQueue
	// pinnedUntil is the Unix time until which a lagging follower needs the log.
	pinnedUntil atomic.Int64
	// table is the newest definition. schema is the last one that the state machine got, or nil.
	table  atomic.Pointer[metasrvpb.Table]
	schema atomic.Pointer[metasrvpb.TableSchema]
	// schemaEntry is the last entry that logSchema has appended.
	schemaEntry *datanodepb.Entry

	mu sync.RWMutex
	// machine is nil if the replica is closed.
	machine StateMachine
	applied datanode.Position
	// writes has the recent writes, oldest first, and writesByID has them by their ids.
	writes     []*datanodepb.AppliedWrite
	writesByID map[string]*datanodepb.AppliedWrite
	// logBytes were applied since the last snapshot began. snapshotSize is the size of its file.
	logBytes     int64
	snapshotSize atomic.Int64
	// compacting is true while compactor takes a snapshot. It holds snapshotMu, at which requests
	// wait, because a waiter for mu would also block storeEntries.
	snapshotMu sync.Mutex
	compacting atomic.Bool
	compactor  sync.WaitGroup

	// The fields below need mu, or else its read lock and filesMu.
	filesMu sync.Mutex
	// snapshotSeq is the last entry of the snapshot file.
	snapshotSeq uint64
	// pinnedSnapshots counts the successive snapshots after which the log was pinned.
	pinnedSnapshots int
	// matchedEpoch is the last epoch whose leader is known to have the whole local log.
	matchedEpoch uint64
}

func (s *service) openReplica(info datanode.ReplicaInfo) (r *replica, err error) {
	r = &replica{s: s, info: info}
	r.table.Store(info.Table)
	if r.log, err = openLog(filepath.Join(info.Dir, logFile), info.New); err != nil {
		return nil, err
	}
	leftovers, err := fs.Glob(os.DirFS(info.Dir), tempSnapshotPattern)
	for _, name := range leftovers {
		err = errors.Join(err, os.Remove(filepath.Join(info.Dir, name)))
	}
	if err == nil && info.New { // the round trip shows a faulty Snapshot or Restore early
		r.machine = s.newMachine(info)
		err = r.saveSnapshot(r.replaceSnapshot)
	}
	if err == nil {
		err = r.loadSnapshot()
	}
	if err == nil && r.LogEnd().Seq > 0 { // FinishFill may have been interrupted
		err = os.RemoveAll(r.sourcesDir())
	}
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

func (r *replica) LogEnd() datanode.Position { return *r.log.end.Load() }

func (r *replica) CheckFiles() error {
	return datanode.CheckFileExists(filepath.Join(r.info.Dir, logFile))
}

func (r *replica) Drop() error { return r.Close() }

func (r *replica) Close() error {
	defer r.compactor.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	return errors.Join(r.closeMachine(), r.log.db.Close())
}

func (r *replica) closeMachine() error {
	closer, ok := r.machine.(io.Closer)
	if r.machine = nil; ok {
		return closer.Close()
	}
	return nil
}

// applyThrough applies the log up to the committed entry end.
func (r *replica) applyThrough(end datanode.Position) error {
	r.mu.RLock()
	done := r.applied.Seq >= end.Seq
	r.mu.RUnlock()
	if done {
		return nil
	}
	r.snapshotMu.Lock()
	defer r.snapshotMu.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	if has, err := r.log.has(end); !has && r.applied.Seq < end.Seq { // after an unclean failover
		return cmp.Or(err, errNotInLog)
	}
	return r.applyLocked(end.Seq)
}

func (r *replica) applyLocked(last uint64) error {
	if r.machine == nil {
		return errClosed
	}
	first := r.snapshotSeq == 0 && r.applied.Seq < firstSnapshotSeq && last >= firstSnapshotSeq
	for r.applied.Seq < last {
		_, entries, err := r.log.read(r.applied.Seq, last, batchBytes)
		if err != nil {
			return err
		}
		for _, entry := range entries {
			r.apply(entry)
		}
	}
	if (first || r.logBytes > max(r.s.snapshotBytes, r.snapshotSize.Load())) && !r.compacting.Swap(true) {
		r.logBytes = 0
		r.compactor.Go(func() {
			defer r.compacting.Store(false)
			if err := r.compact(); err != nil {
				r.s.logger.Error("no snapshot was saved, so the log keeps growing", "region_id", r.info.Region, "error", err)
			}
		})
	}
	return nil
}

// apply applies the next entry, unless it repeats a write. r.mu is held.
func (r *replica) apply(entry *datanodepb.Entry) {
	if n := len(r.writes); n > 0 && entry.GetEpoch() != r.applied.Epoch { // another leader's clock
		shift := entry.GetTimeMs() - r.writes[n-1].GetTimeMs()
		for _, w := range r.writes {
			w.TimeMs += shift
		}
	}
	r.applied = datanode.Position{Epoch: entry.GetEpoch(), Seq: r.applied.Seq + 1}
	r.logBytes += int64(proto.Size(entry))
	r.applySchema(entry.GetSchema())
	if entry.GetSchema() != nil || !r.serves(entry.GetSchemaVersion()) || r.writesByID[string(entry.GetWriteId())] != nil {
		return
	}
	// A clock that was far ahead must not keep all later writes either.
	for len(r.writes) > 0 && (time.Duration(entry.GetTimeMs()-r.writes[0].GetTimeMs())*time.Millisecond).Abs() > writeIDLifetime {
		delete(r.writesByID, string(r.writes[0].GetWriteId()))
		r.writes = r.writes[1:]
	}
	var w *datanodepb.AppliedWrite
	defer func() {
		if w == nil {
			r.s.logger.Error("Apply panics; correct it, because each start applies this write again", "region_id", r.info.Region, "key", fmt.Sprintf("%.100s", entry.GetKey()))
		}
	}()
	result, err := r.machine.Apply(string(entry.GetKey()), entry.GetValue())
	w = &datanodepb.AppliedWrite{WriteId: entry.GetWriteId(), TimeMs: entry.GetTimeMs(), Result: bytes.Clone(result)}
	if err != nil {
		w.Refusal = []byte(err.Error())
	}
	r.writes, r.writesByID[string(w.WriteId)] = append(r.writes, w), w
}

func (r *replica) resultOf(writeID []byte) ([]byte, error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	w := r.writesByID[string(writeID)]
	switch {
	case w == nil:
		return nil, metasrv.ErrOutcomeUnknown.With("region %s has not stored the group of this write", r.info.Region)
	case w.Refusal != nil:
		return nil, ErrRefused.With("%s", bytes.ToValidUTF8(w.Refusal, []byte("?")))
	}
	return w.GetResult(), nil
}

// query reads from a state that has the entry end.
func (r *replica) query(end datanode.Position, request *datanodepb.ReadRequest) ([]byte, error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if r.machine == nil || r.applied.Seq < end.Seq {
		return nil, errClosed
	}
	if !r.serves(request.GetRoute().GetSchemaVersion()) {
		return nil, &datanode.InvalidRouteError{Region: r.info.Region, Message: "the schema has changed during the read"}
	}
	value, err := r.machine.Query(string(request.GetKey()), request.GetQuery())
	if r.info.Units.Read(max(1, len(value))); err != nil {
		return nil, ErrRefused.With("%s", strings.ToValidUTF8(err.Error(), "?"))
	}
	return bytes.Clone(value), nil
}
