package observed

import (
	"iter"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/router"
)

// RoutesWithoutDefault iterates over the tables that follow the cluster's minimum of in-sync
// replicas, but have another one.
func (x *Index) RoutesWithoutDefault(clusterDefault uint32) iter.Seq2[router.StoredRoute, error] {
	return x.routes(0, func(id metasrv.TableID, t routeSummary) bool {
		return !t.minIsExplicit && uint32(t.minInSync) != router.DefaultMinInSync(clusterDefault, uint32(t.replicas)).Replicas && !x.nonPublic[id]
	})
}

// MinInSyncRisks describes the tables that the cluster's minimum of in-sync replicas doesn't fit.
type MinInSyncRisks struct {
	// Default is the cluster's minimum.
	Default uint32
	// Blocked counts the tables that can't get it yet. BlockedTable and Reason describe the first.
	BlockedTable metasrv.TableName
	Blocked      uint64
	Reason       string
	// Tight counts the tables that follow it, but have no more replicas. TightTable is the first.
	Tight      uint64
	TightTable metasrv.TableName
}

func (x *Index) minInSyncRisks() (r MinInSyncRisks, err error) {
	settings, err := config.Of(x.View)
	if r.Default = settings.GetMinInSyncReplicas(); r.Default < 2 {
		return r, err
	}
	for stored, err := range x.RoutesWithoutDefault(r.Default) {
		if err != nil {
			return r, err
		}
		if _, err := router.NeedsMinInSyncDefault(x.View, heartbeat.Registration, stored.Table); err != nil {
			if r.Blocked++; r.Blocked == 1 {
				r.Reason, _, _ = strings.Cut(err.Error(), ". ") // the advice follows
				r.BlockedTable = x.nameOf(stored.Table)
			}
		}
	}
	x.tables.Scan(func(id metasrv.TableID, t routeSummary) bool {
		if t.minIsExplicit || t.replicas > max(1, t.minInSync) || router.PublicRoute(x.View, id) == nil {
			return true
		}
		if r.Tight++; r.Tight == 1 {
			r.TightTable = x.nameOf(id)
		}
		return true
	})
	return r, nil
}

func (x *Index) nameOf(id metasrv.TableID) metasrv.TableName {
	table, _ := catalog.GetStoredTable(x.View, id) // each route has a table
	return table.Name
}
