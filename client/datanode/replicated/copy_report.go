package replicated

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/internal/copyqueue"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxFailedCopies is the number of failed copies that metasrv reads.
const maxFailedCopies = 64

var errLoadHangs = errors.New("the storage hangs in the installation of the snapshot")

// reportCopies describes the queue and the failed copies for metasrv. It returns nil without any.
func (s *service) reportCopies(replicas []*replica) *metasrvpb.CopyReport {
	report := &metasrvpb.CopyReport{Failed: failedCopies(replicas)}
	waiting, running := s.copies.Copies()
	if len(waiting)+len(running)+len(report.GetFailed()) == 0 {
		return nil
	}
	hangs := map[metasrv.ReplicaID]bool{}
	for _, r := range replicas {
		if r.intake.hangs() {
			hangs[r.info.ID] = true
		}
	}
	if len(hangs) >= s.node.CopyLimiter().Copies() { // the queue doesn't advance, so metasrv is to move its replicas
		return report
	}
	queued := map[metasrv.ReplicaID]copyqueue.Kind{}
	for _, c := range slices.Concat(waiting, running) {
		if c.Kind != copyqueue.Outgoing {
			queued[c.Replica] = c.Kind
		}
	}
	for _, r := range replicas {
		kind, isQueued := queued[r.info.ID]
		if !isQueued || hangs[r.info.ID] {
			continue
		}
		report.QueuedReplicaIds = append(report.QueuedReplicaIds, uint64(r.info.ID))
		report.CatchingUp = report.GetCatchingUp() || kind == copyqueue.Incoming && r.intakeLimiter() != nil
	}
	return report
}

// troubledReplica is a replica with a copy of its copyTrouble.
type troubledReplica struct {
	r *replica
	copyTrouble
}

// failedCopies lists the replicas in trouble. The one whose removal would free the most is first.
func failedCopies(replicas []*replica) (failed []*metasrvpb.FailedCopy) {
	var troubled []troubledReplica
	for _, r := range replicas {
		if trouble := r.currentTrouble(); trouble.err != nil {
			troubled = append(troubled, troubledReplica{r, trouble})
		}
	}
	slices.SortFunc(troubled, func(a, b troubledReplica) int {
		return cmp.Or(cmp.Compare(b.freeableBytes, a.freeableBytes), cmp.Compare(a.r.info.Region, b.r.info.Region))
	})
	for i, t := range troubled[:min(len(troubled), maxFailedCopies)] {
		failed = append(failed, &metasrvpb.FailedCopy{
			RegionId: uint64(t.r.info.Region), ReplicaId: uint64(t.r.info.ID), Cause: t.cause, FitsInPlace: i == 0 && t.freeableBytes > 0,
			Error: fmt.Sprintf("%.300s", strings.ToValidUTF8(t.err.Error(), "?")), DurationMs: uint64(time.Since(t.since).Milliseconds()),
		})
	}
	return failed
}

// currentTrouble forgets the trouble of a replica that has caught up, and returns the rest.
func (r *replica) currentTrouble() copyTrouble {
	in := &r.intake
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.hangs() {
		in.set(metasrvpb.FailedCopy_CAUSE_NOT_INSTALLED, errLoadHangs)
	}
	if in.err == nil && in.installed == 0 {
		return copyTrouble{}
	}
	if !r.stillHas(in.cause) {
		in.copyTrouble = copyTrouble{}
	}
	return in.copyTrouble
}

// stillHas reports whether the snapshot that has failed for cause is still needed.
func (r *replica) stillHas(cause metasrvpb.FailedCopy_Cause) bool {
	state := r.s.node.State(r.info.Region)
	replicas := state.Config.GetReplicas()
	if cause == metasrvpb.FailedCopy_CAUSE_NOT_READ {
		return state.Leads() && slices.ContainsFunc(replicas, func(c *metasrvpb.ReplicaConfig) bool { return !c.GetInSync() })
	}
	if r.blocked.Load() != nil && cause != metasrvpb.FailedCopy_CAUSE_OVERRUN {
		return true
	}
	return !slices.ContainsFunc(replicas, func(c *metasrvpb.ReplicaConfig) bool { return c.GetInSync() && c.GetReplicaId() == uint64(r.info.ID) })
}
