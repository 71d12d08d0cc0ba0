package client

import (
	"maps"
	"slices"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxLeasePolicies is the number of tables that one heartbeat asks about.
const maxLeasePolicies = 1024

// LeaseStatus describes the lease of one region in one epoch.
type LeaseStatus struct {
	// Leads is true from RegionKeeper.Lead until the node stops leading.
	Leads bool
	// Granted is true from the first lease on. Valid is true while a lease lasts.
	Granted, Valid bool
	// Required is true if metasrv has said that the table is served only under a lease.
	Required bool
	// Optional is true if conditions C2 and C4 of heartbeat/LEASE_FREE.md hold. It needs
	// HeartbeatConfig.LeaseFreeWrites.
	Optional bool
}

// Lease returns the status of the lease for region in the given epoch.
func (k *RegionKeeper) Lease(region metasrv.RegionID, epoch uint64) LeaseStatus {
	l := k.leadershipOf(region)
	if l == nil || l.epoch != epoch {
		return LeaseStatus{}
	}
	policy, valid := l.policy.Load(), k.hasLease(l)
	return LeaseStatus{
		Leads: true, Granted: valid || l.leaseExpiry.Load() != 0, Valid: valid,
		Required: policy != nil && !policy.GetLeaseFree(), Optional: policy.GetLeaseFree() && l.covered.Load(),
	}
}

// tablesWithoutPolicy returns tables whose lease policy a region leader on this node lacks.
func (k *RegionKeeper) tablesWithoutPolicy() []uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	tables := map[uint64]bool{}
	for _, l := range k.leaderships {
		if l.policy.Load() == nil && len(tables) < maxLeasePolicies {
			tables[uint64(metasrv.RegionID(l.region).Table())] = true
		}
	}
	return slices.Sorted(maps.Keys(tables))
}

func (k *RegionKeeper) applyPolicies(policies []*metasrvpb.LeasePolicy) {
	if len(policies) == 0 {
		return
	}
	byTable := make(map[metasrv.TableID]*metasrvpb.LeasePolicy, len(policies))
	for _, p := range policies {
		byTable[metasrv.TableID(p.GetTableId())] = p
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, l := range k.leaderships {
		l.policy.CompareAndSwap(nil, byTable[metasrv.RegionID(l.region).Table()])
	}
}
