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

// A replica knows the addresses of the other replicas from the configuration of its region, which
// it gets when the conf_version rises. So Announce raises the conf_version of each region of a
// datanode that has a new address. The heartbeat then tells the replicas, also those that are down
// at the moment. The node's record says that this is due, so the next metasrv leader does it again
// if this one doesn't finish.

const (
	// announcePeriod is the time between two searches for new addresses.
	announcePeriod = 500 * time.Millisecond
	// announcePause is the pause after a command of the maximum size. Each change costs each
	// replica a write.
	announcePause = 100 * time.Millisecond
)

// Announce tells the replicas of regions the new addresses of their datanodes, until ctx ends.
func Announce(ctx context.Context, t *control.Term) {
	var checked uint64 // the latest revision without unannounced addresses
	for control.Pause(ctx, announcePeriod) {
		view := t.View()
		if view.ClusterVersion() < heartbeat.AddressesSince || view.Revision() == checked {
			continue
		}
		records, err := t.Tracker.Unannounced(view)
		if err == nil && len(records) == 0 {
			checked = view.Revision()
			continue
		}
		if err == nil {
			err = announce(ctx, t, records[:min(len(records), router.MaxRegionChanges)])
		}
		if err != nil && ctx.Err() == nil {
			t.Log.Warn("new addresses of datanodes could not be announced yet", "error", err)
		}
	}
}

// announce raises the conf_version of the regions of some nodes, and records that it has.
func announce(ctx context.Context, t *control.Term, records []*storagepb.NodeRecord) error {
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
	var changes []*storagepb.RegionChange
	route := &storagepb.RouteRecord{}
	for stored, err := range index.OnNodes(nodes) {
		if err == nil {
			err = stored.Decode(route)
		}
		if err != nil {
			return err
		}
		for _, region := range route.GetRegions() {
			if mayHaveStaleAddress(region, states) {
				changes = append(changes, announcement(region))
			}
		}
	}
	if err := raiseConfVersions(ctx, t, changes); err != nil {
		return err
	}
	if len(changes) > 0 {
		t.Log.Info("new addresses of datanodes were announced to their regions", "nodes", len(nodes), "regions", len(changes))
	}
	return t.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_CONFIRM_ADDRESSES, confirm)
}

// mayHaveStaleAddress reports whether the replicas of a region may have an earlier address of one
// of the nodes. Most nodes of earlier releases never had another address. So they count only if
// their replica is out of sync. Otherwise an upgrade would change all regions.
func mayHaveStaleAddress(region *storagepb.RegionRecord, states map[uint64]storagepb.AddressState) bool {
	return len(region.GetReplicas()) > 1 && slices.ContainsFunc(region.GetReplicas(), func(r *storagepb.ReplicaRecord) bool {
		s, concerned := states[r.GetNodeId()]
		return concerned && (s == storagepb.AddressState_ADDRESS_STATE_CHANGED || !r.GetInSync())
	})
}

func announcement(region *storagepb.RegionRecord) *storagepb.RegionChange {
	return &storagepb.RegionChange{
		RegionId: region.GetRegionId(), LeaderEpoch: region.GetLeaderEpoch(), ConfVersion: region.GetConfVersion(),
		Change: &storagepb.RegionChange_AnnounceAddresses{AnnounceAddresses: &storagepb.AnnounceAddresses{}},
	}
}

// raiseConfVersions executes changes. If a region has changed meanwhile, it repeats the change: a
// region leader learns the outcome of its own request without the addresses. Other refusals do no
// harm. The region is gone then, or it waits after a restore and gets a new configuration anyway.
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
				again = append(again, announcement(r.GetRegion()))
			}
		}
		if changes = slices.Concat(again, changes[n:]); n == router.MaxRegionChanges && !control.Pause(ctx, announcePause) {
			return ctx.Err()
		}
	}
	return nil
}
