package failover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/heartbeat/succession"
	"github.com/metasrv/metasrv/internal/nodehealth"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/observed"
)

const (
	// maxStoreRecoveries limits the regions that the datanodes examine at once for one request.
	maxStoreRecoveries = 4
	// openingTimeout is how long a request waits for the outcome of the openings of its regions.
	openingTimeout = 10 * time.Second
)

// storeRecoveries tells the loop about the recoveries of shared regions. It is safe for concurrent
// use.
type storeRecoveries struct {
	mu       sync.Mutex
	byRegion map[metasrv.RegionID]storeRecovery
}

type storeRecovery struct {
	// running keeps the region in its epoch, so that no opening runs beside the recovery.
	running bool
	// recoveredEpoch is the epoch that a finished recovery has used up.
	recoveredEpoch uint64
}

func (s *storeRecoveries) of(id metasrv.RegionID) storeRecovery {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byRegion[id]
}

// begin returns false if a recovery of the region runs already.
func (s *storeRecoveries) begin(id metasrv.RegionID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.byRegion[id]
	if r.running {
		return false
	}
	if s.byRegion == nil {
		s.byRegion = map[metasrv.RegionID]storeRecovery{}
	}
	r.running = true
	s.byRegion[id] = r
	return true
}

// end ends a recovery. recoveredEpoch is 0 if it has changed nothing.
func (s *storeRecoveries) end(id metasrv.RegionID, recoveredEpoch uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if epoch := max(recoveredEpoch, s.byRegion[id].recoveredEpoch); epoch != 0 {
		s.byRegion[id] = storeRecovery{recoveredEpoch: epoch}
	} else {
		delete(s.byRegion, id)
	}
}

// recoverShared has datanodes examine or recover shared regions, and fills in their outcomes.
func (f *Loop) recoverShared(ctx context.Context, req *metasrvpb.RecoverRegionsRequest, outcomes []*metasrvpb.RegionRecovery) error {
	deadline := time.Now().Add(openingTimeout)
	var group errgroup.Group
	group.SetLimit(maxStoreRecoveries)
	for _, outcome := range outcomes {
		group.Go(func() error { return f.recoverSharedRegion(ctx, req, outcome, deadline) })
	}
	err := group.Wait()
	recovered := slices.DeleteFunc(slices.Clone(outcomes), func(r *metasrvpb.RegionRecovery) bool { return !r.Recovered })
	if len(recovered) > 0 && f.Observer != nil {
		f.Observer.Recovered(recovered)
	}
	return err
}

// recoverSharedRegion runs the task RecoverRegion, if the owner has failed to open the region.
// Until deadline, it waits for an opening that is under way.
func (f *Loop) recoverSharedRegion(ctx context.Context, req *metasrvpb.RecoverRegionsRequest, outcome *metasrvpb.RegionRecovery, deadline time.Time) error {
	id := metasrv.RegionID(outcome.RegionId)
	for ctx.Err() == nil {
		if !f.storeRecoveries.begin(id) {
			outcome.Refusal = "a datanode still examines it for an earlier request. Try again later"
			return nil
		}
		recoveredEpoch, undecided, err := f.tryStoreRecovery(ctx, req, outcome)
		f.storeRecoveries.end(id, recoveredEpoch)
		if err != nil || !undecided || time.Now().After(deadline) {
			return err
		}
		outcome.Refusal = ""
		control.Pause(ctx, Period)
	}
	return ctx.Err()
}

// tryStoreRecovery is one attempt of recoverSharedRegion. undecided is true if the region is
// refused because it may still open.
func (f *Loop) tryStoreRecovery(
	ctx context.Context, req *metasrvpb.RecoverRegionsRequest, outcome *metasrvpb.RegionRecovery,
) (recoveredEpoch uint64, undecided bool, err error) {
	id := metasrv.RegionID(outcome.RegionId)
	c := observed.New(f.View(), f.Tracker, nil, time.Now())
	region, err := c.Region(id)
	if region == nil {
		return 0, false, cmp.Or(err, router.MissingRegion(c.View, id))
	}
	owner := observed.Replica(region, region.LeaderReplicaId)
	node := observed.LeaderNode(region)
	condition := c.Condition(owner)
	failure := f.Tracker.LastInstructionError(node, metasrv.ReplicaID(region.LeaderReplicaId))
	report, _ := f.Tracker.Region(node, id, metasrv.ReplicaID(region.LeaderReplicaId))
	examiner, found := chooseExaminer(c, region)
	switch {
	case condition == router.Reachable && report.LogEpoch == region.LeaderEpoch:
		outcome.NotNeeded = true
	case c.IsBlocked(owner):
		outcome.Refusal = c.WhyBlocked(owner) + ". Run the needed build first; see: metactl status"
	case len(c.StoreNodes(c.SharedStore(region))) == 0:
		outcome.Refusal = fmt.Sprintf("shared store %d has no working datanode. Start one", c.SharedStore(region))
	case !found:
		outcome.Refusal = fmt.Sprintf("no working datanode of shared store %d has the ability preload. Upgrade one", c.SharedStore(region))
	case failure == "" || !c.IsAbsent(owner) || c.IsOpening(owner) || f.storeRecoveries.of(id).recoveredEpoch == region.LeaderEpoch:
		outcome.Refusal = fmt.Sprintf("node %d may still serve or open it. Try again when its opening has failed; see: metactl region get %s", node, id)
		return 0, true, nil
	default:
		err = f.runStoreRecovery(ctx, req, region, c.SharedWatermark(region), examiner, outcome)
	}
	if outcome.Recovered {
		return region.LeaderEpoch, false, err
	}
	return 0, false, err
}

// chooseExaminer returns a datanode that can run RecoverRegion. It prefers the owner, to which the
// epoch belongs.
func chooseExaminer(c *observed.Cluster, region *storagepb.RegionRecord) (examiner heartbeat.NodeStatus, found bool) {
	for _, node := range c.StoreNodes(c.SharedStore(region)) {
		able := slices.Contains(node.Record.GetInfo().GetAbilities(), metasrvpb.Ability_ABILITY_PRELOAD)
		if able && (!found || node.ID == observed.LeaderNode(region)) {
			examiner = node
			found = true
		}
	}
	return examiner, found
}

// runStoreRecovery has examiner run the task RecoverRegion, and fills in outcome.
func (f *Loop) runStoreRecovery(
	ctx context.Context, req *metasrvpb.RecoverRegionsRequest, region *storagepb.RegionRecord, low succession.LogPosition,
	examiner heartbeat.NodeStatus, outcome *metasrvpb.RegionRecovery,
) error {
	id := metasrv.RegionID(region.RegionId)
	table, err := router.SharedDefinition(f.View(), id.Table(), examiner.ID)
	if err != nil {
		return err
	}
	if req.GetAcceptDataLoss() {
		ctx = f.Context() // a loss gets its event, even if the caller doesn't wait
	}
	result, err := f.Tracker.RunStoreTask(ctx, examiner, &metasrvpb.StoreTask{Task: &metasrvpb.StoreTask_RecoverRegion_{
		RecoverRegion: &metasrvpb.StoreTask_RecoverRegion{
			Table: table, RegionId: region.RegionId, LeaderEpoch: region.LeaderEpoch,
			AcceptDataLoss: req.GetAcceptDataLoss(), RecreateEmpty: req.GetRecreateEmpty(),
			WatermarkEpoch: low.Epoch, WatermarkSequence: low.Sequence,
		},
	}})
	damage := result.GetDamage()
	cause := nodehealth.Printable(damage.GetCause())
	switch {
	case err != nil:
		outcome.Refusal = err.Error()
		return ctx.Err()
	case damage == nil:
		outcome.Refusal = fmt.Sprintf("its objects are intact, and metasrv keeps trying to open it; see: metactl region get %s", id)
	case damage.Empty && !req.GetRecreateEmpty():
		outcome.Refusal = fmt.Sprintf("its checkpoint is lost: %s. Put the objects back. To give up all its rows, add --recreate-empty", cause)
	default:
		outcome.Recovered = damage.Recovered
		outcome.KeptWrites = damage.KeptWrites
		outcome.Empty = damage.Empty
		if low.Sequence > damage.KeptWrites {
			outcome.LostWrites = low.Sequence - damage.KeptWrites
		} else {
			outcome.LossUnknown = new(true)
		}
	}
	if outcome.Recovered {
		f.Log.Warn("an operator has recovered a region, and accepted the loss of rows",
			"region_id", id, "cause", cause, "kept_writes", outcome.KeptWrites, "empty", outcome.Empty)
	}
	return nil
}
