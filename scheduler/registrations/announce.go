package registrations

import (
	"context"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
)

// Replicas learn their peers' addresses from the region configuration, which is resent only when
// its conf_version rises. After a datanode changes its address, AnnounceAddressChanges therefore
// increments the conf_version of its regions. Heartbeat responses deliver the update, even to
// replicas that are currently down. The pending announcement is stored in the node's record, so a
// new metasrv leader can finish it.

const (
	// addressPollInterval is the polling interval for changed datanode addresses.
	addressPollInterval = 500 * time.Millisecond
	// announceBatchDelay is the delay after each full batch of region changes. It throttles the
	// disk writes that the changes cause on every replica.
	announceBatchDelay = 100 * time.Millisecond
	// scanPauseFactor is the pause after a scan of the routes, as a multiple of its duration.
	scanPauseFactor = 4
)

// AnnounceAddressChanges propagates each changed datanode address to the replicas of that
// datanode's regions, until ctx is cancelled.
func AnnounceAddressChanges(ctx context.Context, t *control.Term) {
	var checked uint64 // the latest revision without unannounced addresses
	for control.Pause(ctx, addressPollInterval) {
		view := t.View()
		if view.ClusterVersion() < heartbeat.AddressStateMinVersion || view.Revision() == checked {
			continue
		}
		records, err := t.Tracker.NodesWithUnannouncedAddress(view)
		if err == nil && len(records) == 0 {
			checked = view.Revision()
			continue
		}
		if err == nil {
			err = announceAddresses(ctx, t, records[:min(len(records), router.MaxRegionChanges)])
		}
		if err != nil && ctx.Err() == nil {
			t.Log.Warn("new addresses of datanodes could not be announced yet", "error", err)
		}
	}
}

// announceAddresses increments the conf_version of the regions on the given nodes, and then marks
// the nodes' addresses as announced.
func announceAddresses(ctx context.Context, t *control.Term, records []*storagepb.NodeRecord) error {
	index, err := t.Placed.Index(ctx)
	if err != nil {
		return err
	}
	states, confirm := map[uint64]storagepb.AddressState{}, &storagepb.ConfirmAddresses{}
	var nodes []metasrv.NodeID
	for _, r := range records {
		states[r.GetPeer().GetId()], nodes = r.GetAddressState(), append(nodes, metasrv.NodeID(r.GetPeer().GetId()))
		confirm.Addresses = append(confirm.Addresses, &storagepb.ConfirmedAddress{Peer: r.GetPeer(), Incarnation: r.GetIncarnation()})
	}
	began := time.Now()
	var changes []*storagepb.RegionChange
	route := &storagepb.RouteRecord{}
	for stored, err := range index.RoutesOnNodes(nodes) {
		if err == nil {
			err = stored.Decode(route)
		}
		if err != nil {
			return err
		}
		for _, region := range route.GetRegions() {
			if mayHaveStaleAddress(region, states) {
				changes = append(changes, newAddressChange(region))
			}
		}
	}
	// While many nodes restart, each of them would cause another scan right away.
	pause := scanPauseFactor * time.Since(began)
	defer control.Pause(ctx, pause)
	if err := raiseConfVersions(ctx, t, changes); err != nil {
		return err
	}
	if len(changes) > 0 {
		t.Log.Info("new addresses of datanodes were announced to their regions", "nodes", len(nodes), "regions", len(changes))
	}
	return t.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_CONFIRM_ADDRESSES, confirm)
}

// mayHaveStaleAddress reports whether region's replicas may hold an outdated address for a node in
// states.
//
// For a node registered by an older release, it is unknown whether the address changed. Such a node
// counts only if its replica is out of sync, so that an upgrade doesn't change every region.
func mayHaveStaleAddress(region *storagepb.RegionRecord, states map[uint64]storagepb.AddressState) bool {
	return len(region.GetReplicas()) > 1 && slices.ContainsFunc(region.GetReplicas(), func(r *storagepb.ReplicaRecord) bool {
		s, concerned := states[r.GetNodeId()]
		return concerned && (s == storagepb.AddressState_ADDRESS_STATE_CHANGED || !r.GetInSync())
	})
}

func newAddressChange(region *storagepb.RegionRecord) *storagepb.RegionChange {
	return &storagepb.RegionChange{
		RegionId: region.GetRegionId(), LeaderEpoch: region.GetLeaderEpoch(), ConfVersion: region.GetConfVersion(),
		Change: &storagepb.RegionChange_AnnounceAddresses{AnnounceAddresses: &storagepb.AnnounceAddresses{}},
	}
}

// raiseConfVersions proposes changes in batches, and retries each change that conflicts with a
// concurrent region change. The concurrent change raises conf_version too, but a region leader that
// requested it learns the new version without the addresses.
//
// Other rejections are ignored: the region was dropped, or it awaits reconciliation after a restore
// and will get a new configuration anyway.
func raiseConfVersions(ctx context.Context, t *control.Term, changes []*storagepb.RegionChange) error {
	for len(changes) > 0 {
		n := min(len(changes), router.MaxRegionChanges)
		out, err := t.Node.Propose(ctx, state.Proposal{
			Kind: storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS, Payload: &storagepb.ChangeRegions{Changes: changes[:n]}, PlannedTerm: t.Number,
		})
		result := &storagepb.ChangeRegionsResult{}
		if err == nil {
			err = out.Decode(result)
		}
		if err != nil {
			return err
		}
		var again []*storagepb.RegionChange
		for _, r := range result.GetResults() {
			if r.GetRefusal().GetReason() == metasrv.ErrRegionChanged.Reason {
				again = append(again, newAddressChange(r.GetRegion()))
			}
		}
		if changes = slices.Concat(again, changes[n:]); n == router.MaxRegionChanges && !control.Pause(ctx, announceBatchDelay) {
			return ctx.Err()
		}
	}
	return nil
}
