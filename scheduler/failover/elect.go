package failover

import (
	"context"
	"errors"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/sleep"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
)

// plannedElection is a planned election that replaces the region leader on node.
type plannedElection struct {
	node   metasrv.NodeID
	change *storagepb.RegionChange
	// newLeaderNode is the node of the elected replica.
	newLeaderNode metasrv.NodeID
	// newReplica is the replica that a reassignment has created.
	newReplica uint64
	// leaseExpiry is when the old leader's last lease expires. It is zero until lease renewal has
	// been blocked for the region.
	leaseExpiry time.Time
}

func (t plannedElection) region() metasrv.RegionID { return metasrv.RegionID(t.change.GetRegionId()) }

// elect runs the elections in batch, and returns how many succeeded. It follows rule 17 of
// docs/correctness.md:
//
//  1. Stop renewing the old leader's lease for each region.
//  2. Check that all leases for the region have expired. A node with a new lease has recovered, and
//     keeps its regions.
//  3. Propose the elections.
//  4. Allow leases for each region again once the result is applied.
func (f *Loop) elect(ctx context.Context, batch []plannedElection) (elected int, err error) {
	command := &storagepb.ChangeRegions{}
	var proposed []plannedElection
	for _, t := range batch {
		ends := t.leaseExpiry
		if ends.IsZero() {
			ends = f.Tracker.WithholdLease(t.node, t.region())
			defer f.allowLeasesAfterElection(ctx, t)
		}
		if time.Now().Before(ends) {
			f.metrics.countOutcome(outcomeNodeRecovered)
			continue
		}
		command.Changes = append(command.Changes, t.change)
		proposed = append(proposed, t)
	}
	if len(command.Changes) == 0 {
		return 0, nil
	}
	result, err := f.changeRegions(ctx, command)
	if err != nil {
		return 0, err
	}
	for i, r := range result.GetResults() {
		if r.GetRefusal() == nil {
			elected++
			proposed[i].newReplica = r.GetReplicaId()
			f.recordElection(proposed[i])
			continue
		}
		f.metrics.countOutcome(outcomeRefused)
		f.Log.Warn("a region leader was not replaced", "region_id", proposed[i].change.GetRegionId(), "reason", r.GetRefusal().GetMessage())
	}
	return elected, nil
}

// allowLeasesAfterElection allows leases for the region again after its election is applied.
//
// If the term has ended, leases stay blocked, because the next metasrv leader may still apply the
// election. A heartbeat response in progress on this member must not renew the old leader's lease.
func (f *Loop) allowLeasesAfterElection(ctx context.Context, t plannedElection) {
	if ctx.Err() == nil {
		f.Tracker.ResumeRegionLease(t.node, t.region())
	}
}

// recordElection records the successful election of a new region leader.
func (f *Loop) recordElection(t plannedElection) {
	f.trackElection(t)
	change := t.change
	if !change.GetElect().GetUnclean() {
		f.metrics.countOutcome(outcomeElected)
		return
	}
	f.metrics.countOutcome(outcomeUnclean)
	f.Log.Error("a region is led by a replica that was not in sync, as its table allows: rows that were acknowledged may be lost",
		"region_id", change.GetRegionId(), "replica_id", change.GetElect().GetReplicaId(), "leader_epoch", change.GetLeaderEpoch()+1)
}

// changeRegions proposes command, and retries until the outcome is known. No node may be granted a
// lease for the affected regions in the meantime. Retries are safe, because a change that was
// already applied is rejected.
func (f *Loop) changeRegions(ctx context.Context, command *storagepb.ChangeRegions) (*storagepb.ChangeRegionsResult, error) {
	for {
		out, err := f.Node.Propose(ctx, state.Proposal{
			Kind: storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS, Payload: command, PlannedTerm: f.Number,
		})
		if err == nil {
			result := &storagepb.ChangeRegionsResult{}
			return result, out.Decode(result)
		}
		if !errors.Is(err, metasrv.ErrOutcomeUnknown) || ctx.Err() != nil {
			return nil, err
		}
		f.Log.Warn("the outcome of elections is not known yet", "error", err)
		if !sleep.For(ctx, control.RetryPause) {
			return nil, ctx.Err()
		}
	}
}
