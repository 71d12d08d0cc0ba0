package shared

import (
	"context"
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Engine opens regions of type R. Its methods run concurrently for different regions, and must
// return soon after their context is done.
//
// If R has the method Size() uint64, these bytes are reported to metasrv. If it has the method
// LogSequence() uint64, that number of stored writes is reported, and later owners get it in
// RegionInfo.Watermark. These methods must not block, and may run beside or after Close.
type Engine[R any] interface {
	// Open takes a region over. When it returns, no owner of a lower epoch may be able to change
	// the region. It must fail if it meets a higher epoch. After an error, metasrv chooses another
	// owner or epoch. After a datanode.BlockedError, it chooses one with the needed program.
	//
	// Open is called under a lease, at most once in an epoch, and after the Close of this node's
	// previous opening. It has no time limit. ctx lasts until the node gives the region up, so it
	// also suits background work. The regions of a dropped table stay closed during its retention.
	Open(ctx context.Context, info RegionInfo) (R, error)
	// Close releases an open region after its last request. The next owner waits for Close, so it
	// must be quick. It must delete no data. A killed process never calls it.
	Close(ctx context.Context, region R) error
	// Purge deletes the data of a dropped table. The Node then deletes all objects below
	// TableInfo.Prefix. Purge may be repeated, and may run on several nodes at the same time.
	Purge(ctx context.Context, table TableInfo) error
}

// Creator is an Engine that stores something for a new region. Its Open can then tell a new region
// from lost data. The tables of such an engine must be created with Node.CreateReplica.
type Creator interface {
	// Create stores an empty region. It may be repeated, even after the region was written, and
	// must then change nothing. The region has no lease yet.
	Create(ctx context.Context, info RegionInfo) error
}

// HandoverPreparer is a region that stores something for its next owner when its datanode stops.
type HandoverPreparer interface {
	// PrepareHandover is called once the region has lost its lease during the stop. metasrv chooses
	// the next owner after it returns, so clients wait meanwhile. ctx lasts a second. In other
	// handovers, the next owner waits for Engine.Close instead.
	PrepareHandover(ctx context.Context)
}

// RenameIgnorer is an Engine that may declare that it doesn't use the names of its tables. Its
// regions then stay open during a rename, with their first RegionInfo. The regions of other engines
// are closed, and opened in the next epoch.
type RenameIgnorer interface {
	IgnoresRenames() bool
}

// Preloader is an Engine that loads a region before a planned move, while the old owner still
// serves it. Clients then wait only briefly, and a region that can't be loaded stays where it is.
type Preloader interface {
	// Preload loads a region, and returns when it has caught up. It must neither fence the owner
	// nor change the region. The engine keeps the result for an Open, and discards it after about a
	// minute without one. info.Epoch is the owner's epoch, and info.Units counts for no replica.
	Preload(ctx context.Context, info RegionInfo) error
}

// MovePreparer is a region that takes part in a Preload on another node.
type MovePreparer interface {
	// PrepareMove is called before the Preload, beside requests. With repair, a Preload has failed,
	// and the region should store its whole state again.
	PrepareMove(ctx context.Context, repair bool) error
}

// Recoverer is a Preloader that supports metactl region recover.
type Recoverer interface {
	// Recover examines a region that no node can open, and returns nil if its objects are intact.
	// It gives up writes only as far as task allows. info.Epoch may belong to a failed opening.
	Recover(ctx context.Context, info RegionInfo, task *metasrvpb.StoreTask_RecoverRegion) (*metasrvpb.StoreDamage, error)
}

// TableInfo identifies the table that Engine.Purge deletes.
type TableInfo struct {
	Cluster uint64
	Table   metasrv.TableID
	// Prefix is "<cluster id>/<table id>/".
	Prefix string
}

func tableInfo(cluster uint64, table metasrv.TableID) TableInfo {
	return TableInfo{Cluster: cluster, Table: table, Prefix: fmt.Sprintf("%d/%d/", cluster, uint64(table))}
}

// RegionInfo describes a region in one epoch.
type RegionInfo struct {
	Cluster uint64
	// Table is the definition at the time of the opening. The region stays open when it changes.
	Table  *metasrvpb.Table
	Region metasrv.RegionID
	// Epoch is the fencing token. It belongs to this process alone, and each later owner of the
	// region has a higher one. After a rename, the routes of the region have a higher epoch too.
	Epoch uint64
	// Prefix is "<cluster id>/<table id>/<region number>/". The keys of the region begin with it.
	Prefix string
	// Units is for load that the results of Node.Write and Node.Read don't count.
	Units *client.ReplicaCounter
	// Watermark is the last known LogSequence of an earlier owner, with that owner's last epoch. It
	// is zero if there is none. If the region has fewer writes, the store has lost objects, unless
	// a recovery or an owner in a higher epoch has changed the region.
	Watermark datanode.Position

	// owner is nil unless the RegionInfo is for Engine.Open.
	owner interface {
		checkLease() error
		resign(cause error)
		reportUpkeep(err error)
	}
}

// CheckLease returns metasrv.ErrNoLease unless this node is the region's only owner at this moment.
// A lease may come back in the same epoch. The process may pause after the check, so only Epoch
// protects data.
func (i RegionInfo) CheckLease() error {
	if i.owner == nil {
		return metasrv.ErrNoLease.With("region %s is not open", i.Region)
	}
	return i.owner.checkLease()
}

// Resign gives the region up, for example because the engine has met another owner's write. The
// Node closes the region, and metasrv gives it to a node in a higher epoch. Resign doesn't block,
// and may be called at any time, under any lock. The first cause counts.
func (i RegionInfo) Resign(cause error) {
	if i.owner != nil {
		i.owner.resign(cause)
	}
}
