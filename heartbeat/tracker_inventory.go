package heartbeat

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
)

// Inventory lists the tables for which a node reports replicas.
type Inventory struct {
	// Incarnation identifies the node process that sent the replica list.
	Incarnation metasrv.Incarnation
	// Since is when this metasrv leader first received the process's complete replica list.
	Since time.Time
	// Final is true if the node is live, and has reported since the last lease from a previous
	// metasrv leader expired on its current data folder.
	Final bool
	// Tables lists the tables for which the node reports replicas. Kept is the subset with unknown
	// replicas that may be newer than the restored backup.
	Tables, Kept []metasrv.TableID
	// NewerSchemas lists the tables of which the node has a newer schema than the state.
	NewerSchemas []metasrv.TableID
}

// Inventory returns the tables for which node reports replicas. It returns false if the node's
// current process has not listed its replicas yet.
func (t *Tracker) Inventory(node metasrv.NodeID, now time.Time) (Inventory, bool) {
	ns := t.nodes.Get(node)
	if ns == nil {
		return Inventory{}, false
	}
	ns.Lock()
	defer ns.Unlock()
	found := Inventory{Incarnation: ns.Incarnation, Since: ns.Comparison.ListedAt, Kept: ns.Comparison.TablesWithOrphans()}
	found.Final = t.nodes.HasReportedSinceExpiry(ns, ns.Leases.FolderLeaseEnd(), now)
	found.NewerSchemas = ns.Comparison.TablesWithNewerSchemas()
	for _, r := range ns.Reports.Replicas {
		if n := len(found.Tables); n == 0 || found.Tables[n-1] != r.Region.Table() {
			found.Tables = append(found.Tables, r.Region.Table())
		}
	}
	return found, !ns.Comparison.ListedAt.IsZero()
}

// InventorySummary summarizes a node's reported replica list, for reconciliation after a restore.
type InventorySummary struct {
	// Empty is true if the node reports no replicas. Kept is true if it has unknown replicas that
	// may be newer than the restored backup.
	Empty, Kept bool
	// NewerSchema is true if the node has a newer schema of a table than the state.
	NewerSchema bool
}

// InventorySummaries returns a summary for each node that has sent its replica list. It omits nodes
// that flag their list as incomplete.
func (t *Tracker) InventorySummaries() map[metasrv.NodeID]InventorySummary {
	listed := make(map[metasrv.NodeID]InventorySummary, t.nodes.Len())
	for id, ns := range t.nodes.AllLocked {
		if !ns.Comparison.ListedAt.IsZero() && ns.Reports.Load.Stat.GetUnlistedReplicas() == 0 {
			listed[id] = InventorySummary{
				Empty:       len(ns.Reports.Replicas) == 0,
				Kept:        len(ns.Comparison.TablesWithOrphans()) > 0,
				NewerSchema: len(ns.Comparison.TablesWithNewerSchemas()) > 0,
			}
		}
	}
	return listed
}

// Table returns the node's replica reports and description for table. It returns false if process
// is not the node's current incarnation.
func (t *Tracker) Table(node metasrv.NodeID, process metasrv.Incarnation, table metasrv.TableID) (TableReport, bool) {
	ns := t.nodes.GetOrAdd(node)
	ns.Lock()
	defer ns.Unlock()
	return ns.Reports.Table(table), ns.Incarnation == process
}

// RequestTableDescription asks a node to describe a table, in the next heartbeat response. It does
// nothing if the description has already arrived. If definition is true, it also asks for the
// table's definition.
func (t *Tracker) RequestTableDescription(node metasrv.NodeID, table metasrv.TableID, definition bool) {
	t.nodes.Update(node, func(ns *nodes.State) {
		ns.Reports.RequestDescription(table, definition)
	})
}

// KeepDescriptions keeps the table descriptions for which needed returns true, and discards the
// rest.
func (t *Tracker) KeepDescriptions(needed func(metasrv.TableID) bool) {
	for _, ns := range t.nodes.AllLocked {
		ns.Reports.KeepDescriptions(needed)
	}
}
