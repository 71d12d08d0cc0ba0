package restore

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/heartbeat"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// listRetryDelay follows a failed listing.
const listRetryDelay = 2 * time.Second

// storeListing is the catalog of a shared store, as a datanode has read it.
type storeListing struct {
	// tables has the newest definition of each table, or nil if it has a tombstone. It is nil until
	// the listing is complete, and immutable afterwards.
	tables map[metasrv.TableID]*metasrvpb.Table
	// damaged says why the definition of a table can't be read. tables has an empty one for it.
	damaged map[metasrv.TableID]string
	// noDefinitions is true if the datanodes store no catalog.
	noDefinitions bool

	running  bool
	attempts int
	err      error
	retryAt  time.Time
}

// mayHaveRows reports whether a table may have been committed. An owner stores the committed
// definition before it opens a region.
func (l storeListing) mayHaveRows(id metasrv.TableID) bool {
	return l.lacksDefinition(id) || catalog.IsMaintained(l.tables[id].GetState())
}

// lacksDefinition reports whether the store can't say what has become of a table.
func (l storeListing) lacksDefinition(id metasrv.TableID) bool {
	return l.noDefinitions || l.damaged[id] != ""
}

// storeListings has the listings of one term. It is safe for concurrent use.
type storeListings struct {
	mu      sync.Mutex
	byStore map[metasrv.StoreID]storeListing
}

func (s *storeListings) snapshot() map[metasrv.StoreID]storeListing {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.byStore)
}

// list has one of nodes list store in the background, unless that is done or in progress.
func (s *storeListings) list(ctx context.Context, t *heartbeat.Tracker, store metasrv.StoreID, nodes []heartbeat.NodeStatus) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.byStore[store]
	if before.tables != nil || before.running || time.Now().Before(before.retryAt) || len(nodes) == 0 {
		return
	}
	before.running = true
	s.byStore[store] = before
	go func() {
		listing, err := listStore(ctx, t, nodes[before.attempts%len(nodes)])
		if err != nil {
			listing = storeListing{attempts: before.attempts + 1, err: err, retryAt: time.Now().Add(listRetryDelay)}
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.byStore[store] = listing
	}()
}

// listStore reads all pages of the catalog of a node's store.
func listStore(ctx context.Context, t *heartbeat.Tracker, node heartbeat.NodeStatus) (storeListing, error) {
	listing, after := storeListing{tables: map[metasrv.TableID]*metasrvpb.Table{}, damaged: map[metasrv.TableID]string{}}, uint64(0)
	for {
		task := &metasrvpb.StoreTask{Task: &metasrvpb.StoreTask_ListTables_{ListTables: &metasrvpb.StoreTask_ListTables{AfterTableId: after}}}
		page, err := t.RunStoreTask(ctx, node, task)
		if listing.noDefinitions = page.GetNoDefinitions(); len(page.GetTables()) == 0 {
			return listing, err
		}
		for _, table := range page.Tables {
			if table.GetTableId() <= after {
				return listing, fmt.Errorf("node %d lists table %d after table %d", node.ID, table.GetTableId(), after)
			}
			id := metasrv.TableID(table.TableId)
			if listing.tables[id], after = table.Definition, table.TableId; table.Damage != "" {
				listing.tables[id], listing.damaged[id] = &metasrvpb.Table{}, table.Damage
			}
		}
	}
}
