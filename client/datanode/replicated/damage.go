package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// divergedFile keeps a replica with a wrong state from serving. It has the reason.
	divergedFile = "DIVERGED"
	// With acceptLossFile, an operator has a damaged replica opened with what is left of it. A
	// blocked one then goes on without the writes that its program refuses.
	acceptLossFile = "ACCEPT-LOSS"
)

var errDiverged = errors.New("the replicas differ in the outcome of a write")

// fail stops the replica until a restart, and has metasrv rebuild it. It returns an error for
// requests, which clients retry.
func (r *replica) fail(cause error) error {
	if r.ctx.Err() == nil {
		r.stop(metasrv.ErrNotReady.With("the replica of region %s is damaged: %s", r.info.Region, strings.ToValidUTF8(cause.Error(), "?")))
		r.s.metrics.damagedReplicas.Inc()
		r.info.ReportDamage(cause)
	}
	return context.Cause(r.ctx)
}

// countDamageAtStart counts the replicas that the Node could not open, also for a bad replica.pb.
func (s *service) countDamageAtStart() {
	for _, id := range s.storage.logs.Unclaimed() {
		if state := s.node.State(id.Region); state.ID == id.Replica && state.Damage != nil {
			s.metrics.damagedReplicas.Inc()
		}
	}
}

// failRead is fail for data that can't be read. The last in-sync replica goes on with its other
// rows, because nothing could replace it.
func (r *replica) failRead(cause error) error {
	if r.ctx.Err() != nil || r.hasInSyncPeer() {
		return r.fail(cause)
	}
	return metasrv.ErrNotReady.With("the last in-sync replica of region %s can't read some rows: %q", r.info.Region, cause)
}

func (r *replica) hasInSyncPeer() bool {
	isPeer := func(c *metasrvpb.ReplicaConfig) bool { return c.GetInSync() && c.GetReplicaId() != uint64(r.info.ID) }
	return r.s.opened.Load() && slices.ContainsFunc(r.s.node.State(r.info.Region).Config.GetReplicas(), isPeer)
}

// diverge is like fail, but it outlasts a restart.
func (r *replica) diverge(cause error) {
	if r.ctx.Err() == nil {
		_ = r.fail(errors.Join(cause, writeText(r.path(divergedFile), []byte(cause.Error()))))
	}
}

// replaceLogByCheckpoint saves the state, and gives up all applied entries.
func (r *replica) replaceLogByCheckpoint() error {
	if err := r.backend.checkpoint(); err != nil {
		return err
	}
	r.log.Release(r.checkpointSeq.Load())
	return nil
}

// repairLog handles a damaged entry. If it has been applied, the intact state replaces it.
func (r *replica) repairLog(seq uint64, damage error) error {
	if seq > r.applied().Seq || r.LogEnd().Seq == 0 { // with an empty log, seq is a prepared snapshot
		return r.fail(damage)
	}
	r.noteRepair(damage)
	if err := r.replaceLogByCheckpoint(); err != nil {
		return r.fail(errors.Join(damage, err))
	}
	return nil
}

func (r *replica) noteRepair(damage error) {
	r.s.metrics.damagedFiles.Inc()
	r.logger.Error("a file of the replica is damaged, and its intact state replaces it; check the disk", "error", damage)
}

// readLog is sharedlog.Log.Read for others than the replica's own machine. A damaged entry is then
// not in the log any more.
func (r *replica) readLog(after, last uint64, maxBytes int) (datanode.Position, []*datanodepb.Entry, error) {
	previous, entries, err := r.log.Read(after, last, maxBytes)
	if errors.Is(err, sharedlog.ErrDamaged) {
		return previous, nil, cmp.Or(r.repairLog(after+1, err), sharedlog.ErrNotInLog)
	}
	return previous, entries, err
}

// checkIntact returns an error if the loaded state and the log may lack acknowledged writes.
func (r *replica) checkIntact() error {
	if reason, err := r.readDiverged(); !errors.Is(err, fs.ErrNotExist) && r.readInconsistent() == nil {
		return cmp.Or(err, errors.New(string(reason)))
	}
	if r.log.EndLost() {
		return fmt.Errorf("%w: entries after %d may be lost", sharedlog.ErrDamaged, r.LogEnd().Seq)
	}
	if start, applied := r.log.Start().Seq, r.applied().Seq; start > applied {
		return fmt.Errorf("%w: the node's folder %q lacks some of the entries %d to %d", sharedlog.ErrDamaged, logDir, applied+1, start)
	}
	// A target gets its role after its log has begun. A crash in the first installation of a
	// snapshot can look the same, but that replica has acknowledged nothing.
	if r.info.HasRole && r.LogEnd().Seq == 0 && r.applied() == datanode.InheritedEntry {
		return fmt.Errorf("%w: the node's folder %q is older than the replica's snapshot", sharedlog.ErrDamaged, logDir)
	}
	return nil
}

func (r *replica) acceptsLoss() bool { return datanode.CheckFileExists(r.path(acceptLossFile)) == nil }

// checkOrAcceptLoss is checkIntact, unless an operator has created acceptLossFile.
func (r *replica) checkOrAcceptLoss() error {
	damage := r.checkIntact()
	if !r.acceptsLoss() {
		return damage
	}
	end := r.LogEnd()
	if damage != nil && !r.log.Has(r.applied()) {
		end = r.applied()
	}
	r.logger.Warn("the replica goes on with what it has, as the file "+acceptLossFile+" asks", "log_sequence", end.Seq, "damage", damage)
	r.acceptThrough = end.Seq
	if err := r.log.Reset(end); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(r.path(divergedFile)), os.Remove(r.path(acceptLossFile)), datanode.SyncDir(r.info.Dir))
}

// guard turns a panic into an error, for calls that can't leave a state in use half changed.
func (r *replica) guard(method string, call func() error) error {
	return guard(r.logger, r.info.Region, method, call)
}

func guard(logger *slog.Logger, region metasrv.RegionID, method string, call func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			logger.Error("the state machine panics", "method", method, "value", value, "stack", string(debug.Stack()))
			err = metasrv.ErrInternal.With("%s panics in region %s: %q", method, region, fmt.Sprint(value))
		}
	}()
	return call()
}
