package regionsim

import (
	"cmp"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/client/clienttest"
)

// timeToLive is the time to live of all rows. No schedule lasts that long.
const timeToLive = 30 * 24 * time.Hour

// deletions is what the check of deleted rows knows about one table id. c.mu guards it.
type deletions struct {
	// storedAt has the acknowledged rows.
	storedAt map[row]time.Time
	// requestedUntil is the time up to which clients have asked to delete the rows.
	requestedUntil time.Time
	// rolledBack is set if all disks have lost later rows. That excuses no deletion.
	rolledBack bool
}

// deletionsOf returns the entry of a table, and creates it if needed. c.mu is held.
func (c *cluster) deletionsOf(table uint64) *deletions {
	if c.deletions == nil {
		c.deletions = map[uint64]*deletions{}
	}
	if c.deletions[table] == nil {
		c.deletions[table] = &deletions{storedAt: map[row]time.Time{}}
	}
	return c.deletions[table]
}

// requestDeletion allows the deletion of the rows that a table has within the given time.
func (c *cluster) requestDeletion(table uint64, within time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.deletionsOf(table); time.Until(d.requestedUntil) < within {
		d.requestedUntil = time.Now().Add(within)
	}
}

// detachedTruncationTime is how long a truncation may take for which nobody waits.
const detachedTruncationTime = 75 * time.Second

func (c *cluster) idOf(name string) uint64 {
	id, _, _ := catalog.NamedTable(c.quorum.View(), catalog.NameOf(clienttest.TableName(name)))
	return uint64(id)
}

// checkDeletedRows checks that dropping a replica, or the end of its log, has deleted no
// acknowledged row from its last disk, unless a request named its table id, or an operator has
// accepted a loss. c.mu is held.
func (c *cluster) checkDeletedRows(n *datanode, dropped *replica) {
	table := tableOf(dropped.region)
	d := c.deletionsOf(table)
	if c.hasAcceptedLoss(table) && !d.rolledBack {
		return
	}
	lost := map[row]bool{}
	for _, r := range rowsIn(dropped.region, dropped.log) {
		if d.storedAt[r].After(d.requestedUntil) {
			lost[r] = true
		}
	}
	for _, other := range c.replicasOf(table) {
		for _, r := range slices.Concat(rowsIn(other.region, other.log), cmp.Or(other.filled, &filled{}).rows) {
			delete(lost, r)
		}
	}
	if len(lost) > 0 {
		c.problem("region %d: node %d has deleted %d acknowledged rows from their last disk, and nobody has asked for that", dropped.region, n.id, len(lost))
	}
}

// replicasOf returns the replicas and rollbacks of a table on all disks. c.mu is held.
func (c *cluster) replicasOf(table uint64) (all []*replica) {
	for _, n := range c.nodes {
		for _, d := range []*disk{n.disk, cmp.Or(n.unmounted, &disk{})} {
			all = slices.Concat(all, d.sorted(), d.rollbacks)
		}
	}
	return slices.DeleteFunc(all, func(r *replica) bool { return tableOf(r.region) != table })
}

// checkExpiry checks that the process would expire no row by the time that it gets. c.mu is held.
func (p *process) checkExpiry() {
	c := p.n.c
	if p.n.clockOffset == 0 && p.n.leaderClockOffset == 0 {
		return
	}
	for _, r := range p.disk.replicas {
		now, ok := p.keeper.ExpiryTime(metasrv.RegionID(r.region), r.table.GetSchema().GetVersion(), time.Now().Add(p.n.clockOffset))
		if ok && len(r.log) > 0 && now.Add(-timeToLive).After(c.began) {
			c.problem("region %d: node %d expires rows before their time to live", r.region, p.n.id)
		}
	}
}
