package observed

import (
	"context"
	"iter"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
)

// Unserved is the former name of RegionHealthCounter.
//
// Deprecated: Use RegionHealthCounter.
type Unserved = RegionHealthCounter

// Unserved is the former name of NewRegionHealthCounter.
//
// Deprecated: Use NewRegionHealthCounter.
func (c *Cluster) Unserved(paused bool) *RegionHealthCounter { return c.NewRegionHealthCounter(paused) }

// AddRest is the former name of AddHealthyTables.
//
// Deprecated: Use AddHealthyTables.
func (u *RegionHealthCounter) AddRest(minReplicas int) { u.AddHealthyTables(minReplicas) }

// Remember is the former name of CacheNodes.
//
// Deprecated: Use CacheNodes.
func (c *Cluster) Remember() { c.CacheNodes() }

// Doubtful is the former name of PossiblyUnhealthyRoutes.
//
// Deprecated: Use PossiblyUnhealthyRoutes.
func (x *Index) Doubtful(c *Cluster, after metasrv.TableID) iter.Seq2[router.StoredRoute, error] {
	return x.PossiblyUnhealthyRoutes(c, after)
}

// Arrived is the former name of RecentReplicaCounts.
//
// Deprecated: Use RecentReplicaCounts.
type Arrived = RecentReplicaCounts

// Unheard is the former name of StatusWithoutHeartbeat.
//
// Deprecated: Use StatusWithoutHeartbeat.
func Unheard(record *storagepb.NodeRecord) heartbeat.NodeStatus {
	return StatusWithoutHeartbeat(record)
}

// Used is the former name of IsRouteCached.
//
// Deprecated: Use IsRouteCached.
func (c *Cluster) Used(id metasrv.TableID) bool { return c.IsRouteCached(id) }

// IsHeardSince is the former name of HasHeartbeatSinceReplicaLoss.
//
// Deprecated: Use HasHeartbeatSinceReplicaLoss.
func (c *Cluster) IsHeardSince(node metasrv.NodeID, missing *storagepb.ReplicaRecord) bool {
	return c.HasHeartbeatSinceReplicaLoss(node, missing)
}

// IsLed is the former name of HasActiveLeader.
//
// Deprecated: Use HasActiveLeader.
func (c *Cluster) IsLed(region *storagepb.RegionRecord) bool { return c.HasActiveLeader(region) }

// Serves is the former name of IsReplicaAvailable.
//
// Deprecated: Use IsReplicaAvailable.
func (c *Cluster) Serves(region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) bool {
	return c.IsReplicaAvailable(region, r)
}

// Lost is the former name of HasStorageChanged.
//
// Deprecated: Use HasStorageChanged.
func (c *Cluster) Lost(r *storagepb.ReplicaRecord) bool { return c.HasStorageChanged(r) }

// Gone is the former name of IsPermanentlyLost.
//
// Deprecated: Use IsPermanentlyLost.
func (c *Cluster) Gone(r *storagepb.ReplicaRecord) bool { return c.IsPermanentlyLost(r) }

// IsUnable is the former name of HasFailedPromotion.
//
// Deprecated: Use HasFailedPromotion.
func (c *Cluster) IsUnable(replica *storagepb.ReplicaRecord) bool {
	return c.HasFailedPromotion(replica)
}

// Use is the former name of WithCounts.
//
// Deprecated: Use WithCounts.
func (p *Counter) Use(ctx context.Context, revision uint64, f func(counted Counts, arrived RecentReplicaCounts, nodes uint64) error) error {
	return p.WithCounts(ctx, revision, f)
}

// IsUnreporting is the former name of OmitsReplicaReport.
//
// Deprecated: Use OmitsReplicaReport.
func (c *Cluster) IsUnreporting(node uint64) bool { return c.OmitsReplicaReport(node) }

// IsUnreporting is the former name of OmitsReplicaReport.
//
// Deprecated: Use OmitsReplicaReport.
func IsUnreporting(s heartbeat.NodeStatus, cfg heartbeat.Config) bool {
	return OmitsReplicaReport(s, cfg)
}
