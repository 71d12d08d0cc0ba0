package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/examples/tsdb/load"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// The demo shortens the scheduler's windows and cooldowns. In a real cluster, they are hours and
// days: see docs/capacity.md.
const (
	// loadWindow is the planning interval, which is usually 10 minutes.
	loadWindow = 10 * time.Second
	// electionTimeout and diskTimeout are longer than the defaults, to avoid leader changes on a
	// busy machine. A leader change would delay the scaling advice.
	electionTimeout   = 3 * time.Second
	diskTimeout       = time.Minute
	scaleUpLookahead  = time.Minute
	scaleDownLookback = time.Minute
	scaleUpCooldown   = time.Minute
	scaleDownCooldown = time.Minute
	regionCooldown    = 30 * time.Second
)

const (
	// datanodeSpeed is each datanode's speed, as a fraction of a core. It yields a capacity of
	// nodeCapacity write capacity units per second (WCU/s).
	datanodeSpeed = 0.1
	nodeCapacity  = 140
	// peakLoad is the peak load in WCU/s. Four datanodes would be 79 % utilised, which triggers
	// scaling up; five are 64 % utilised.
	peakLoad = 445
	// maxDatanodes is the number of datanodes that peakLoad needs.
	maxDatanodes = 5
	// loadDuration is how long the load lasts with -stay.
	loadDuration = 5 * time.Minute
	// resizeTimeout limits the wait for one datanode to be added or removed, which usually takes
	// two minutes.
	resizeTimeout = 10 * time.Minute
)

// enableAutoscaling lets metasrv adapt the number of datanodes to the load, within minutes.
func (d *demo) enableAutoscaling(ctx context.Context) error {
	ms := func(d time.Duration) *uint64 { return proto.Uint64(uint64(d.Milliseconds())) }
	for _, change := range []*metasrvpb.ConfigureSchedulerRequest{
		{Change: &metasrvpb.ConfigureSchedulerRequest_Limits{Limits: &metasrvpb.SchedulerLimits{
			AddNodeAheadMs: ms(scaleUpLookahead), RemoveNodePastMs: ms(scaleDownLookback), AddNodeRestMs: ms(scaleUpCooldown), RemoveNodeRestMs: ms(scaleDownCooldown),
			MoveRestMs: ms(regionCooldown), LeaderRestMs: ms(regionCooldown),
		}}},
		{Change: &metasrvpb.ConfigureSchedulerRequest_Policy{Policy: &metasrvpb.PolicySetting{
			Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY, Mode: metasrvpb.PolicyMode_POLICY_MODE_AUTO,
		}}},
	} {
		if _, err := d.client.Scheduler().ConfigureScheduler(ctx, change); err != nil {
			return err
		}
	}
	return nil
}

// fleetTracker tracks the datanodes and the scaling decisions.
type fleetTracker struct {
	mu sync.Mutex
	// ids lists the registered datanodes. sizes is the history of their count.
	ids   []string
	sizes []int
	// decisions maps the id of each scaling decision to its last seen state.
	decisions map[uint64]metasrvpb.DecisionState
}

// watchScaling prints scaling decisions and changes to the set of datanodes until ctx is done.
func (d *demo) watchScaling(ctx context.Context, f *fleetTracker) {
	for pause(ctx, time.Second) == nil {
		decisions, err := d.client.Scheduler().ListDecisions(ctx, &metasrvpb.ListDecisionsRequest{Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY})
		if err == nil {
			for _, text := range f.describeDecisions(decisions.GetDecisions()) {
				d.out.Print("%s", text)
			}
		}
		nodes, err := d.client.Cluster().ListNodes(ctx, &metasrvpb.ListNodesRequest{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE})
		if err == nil {
			if text := f.updateNodes(nodes.GetNodes()); text != "" {
				d.out.Print("%s", text)
			}
		}
	}
}

// describeDecisions returns a log message for each decision that is new or has just finished.
func (f *fleetTracker) describeDecisions(decisions []*metasrvpb.Decision) (messages []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.decisions == nil {
		f.decisions = map[uint64]metasrvpb.DecisionState{}
	}
	for _, d := range slices.Backward(decisions) {
		id, state := d.GetDecisionId(), d.GetState()
		before, known := f.decisions[id]
		f.decisions[id] = state
		if !known {
			what := map[metasrvpb.DecisionKind]string{
				metasrvpb.DecisionKind_DECISION_KIND_ADD_NODE:     "add a datanode",
				metasrvpb.DecisionKind_DECISION_KIND_REMOVE_NODE:  fmt.Sprintf("remove datanode %d", d.GetFromNodeId()),
				metasrvpb.DecisionKind_DECISION_KIND_REPLACE_NODE: fmt.Sprintf("replace datanode %d", d.GetFromNodeId()),
			}[d.GetKind()]
			messages = append(messages, fmt.Sprintf("metasrv advises to %s (decision %d):\n%10s%s", what, id, "", d.GetReason()))
		}
		if d.GetEndedAtMs() != 0 && (!known || state != before) {
			name := strings.ToLower(strings.TrimPrefix(state.String(), "DECISION_STATE_"))
			messages = append(messages, strings.TrimSuffix(fmt.Sprintf("decision %d is %s: %s", id, name, d.GetNote()), ": "))
		}
	}
	return messages
}

// updateNodes records the current datanodes. It returns a log message if the set has changed, and
// "" otherwise.
func (f *fleetTracker) updateNodes(nodes []*metasrvpb.Node) string {
	var ids []string
	for _, n := range nodes {
		ids = append(ids, fmt.Sprint(n.GetPeer().GetId()))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if slices.Equal(ids, f.ids) {
		return ""
	}
	f.ids, f.sizes = ids, append(f.sizes, len(ids))
	return fmt.Sprintf("the cluster has %d datanodes: %s", len(ids), strings.Join(ids, ", "))
}

// size returns the number of datanodes.
func (f *fleetTracker) size() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.ids)
}

// sizeHistory returns the history of the number of datanodes.
func (f *fleetTracker) sizeHistory() []int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.sizes)
}

// isScalingIdle reports whether no scaling decision is admitted or running.
func (f *fleetTracker) isScalingIdle() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, state := range f.decisions {
		if state == metasrvpb.DecisionState_DECISION_STATE_ADMITTED || state == metasrvpb.DecisionState_DECISION_STATE_RUNNING {
			return false
		}
	}
	return true
}

// generateLoad writes at a rising rate until ctx is done. It returns the number of acknowledged
// rows.
func (d *demo) generateLoad(ctx context.Context) (int, error) {
	d.out.Print("clients write more and more, up to %d WCU/s. A datanode can take %d WCU/s", peakLoad, nodeCapacity)
	rows, err := load.Write(ctx, d.db, peakLoad)
	d.out.Print("the load has ended, after %d rows", rows)
	return rows, err
}

// checkAutoscaling checks that the cluster scales up under load and back down afterwards, without
// losing rows.
func (d *demo) checkAutoscaling(ctx context.Context) error {
	f := &fleetTracker{}
	var background sync.WaitGroup
	defer background.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	background.Go(func() { d.watchScaling(ctx, f) })

	loading, endLoad := context.WithCancel(ctx)
	defer endLoad()
	var rows int
	loaded := make(chan error, 1)
	background.Go(func() {
		var err error
		rows, err = d.generateLoad(loading)
		loaded <- err
	})
	if err := d.awaitDatanodeCount(ctx, f, maxDatanodes); err != nil {
		return err
	}
	endLoad()
	if err := <-loaded; err != nil {
		return err
	}
	if err := d.awaitDatanodeCount(ctx, f, numDatanodes); err != nil {
		return err
	}
	if sizes, want := f.sizeHistory(), []int{3, 4, 5, 4, 3}; !slices.Equal(sizes, want) {
		return fmt.Errorf("the numbers of datanodes were %v, want %v", sizes, want)
	}
	var stored int
	if err := d.db.QueryRowContext(ctx, "SELECT COUNT(*) FROM "+load.Table).Scan(&stored); err != nil {
		return err
	}
	if stored < rows {
		return fmt.Errorf("%d of %d acknowledged rows are left", stored, rows)
	}
	d.out.Print("all %d rows are there", rows)
	return nil
}

// awaitDatanodeCount waits until the cluster has size datanodes and no scaling decision is in
// progress.
func (d *demo) awaitDatanodeCount(ctx context.Context, f *fleetTracker, size int) error {
	defer d.out.ReportWaiting(fmt.Sprintf("the cluster to have %d datanodes, which takes minutes", size))()
	last, since := f.size(), time.Now()
	for f.size() != size || !f.isScalingIdle() {
		if now := f.size(); now != last {
			last, since = now, time.Now()
		}
		if time.Since(since) > resizeTimeout {
			return fmt.Errorf("the cluster has %d datanodes for %s, want %d; see the logs in %s", last, resizeTimeout, size, d.cluster.Dir)
		}
		if err := errors.Join(pause(ctx, time.Second), d.cluster.CheckRunning()); err != nil {
			return err
		}
	}
	return nil
}
