package reconcile

import "github.com/metasrv/metasrv"

// AddDirtyTables marks tables, so that they are compared before the next lease is granted.
func (c *Node) AddDirtyTables(tables ...metasrv.TableID) {
	if c.dirty == nil && len(tables) > 0 {
		c.dirty = make(map[metasrv.TableID]struct{})
	}
	for _, table := range tables {
		c.dirty[table] = struct{}{}
	}
}

// MarkReportsChanged marks the tables whose reports have changed, unless all tables are due anyway.
func (c *Node) MarkReportsChanged(tables []metasrv.TableID) {
	if !c.compareAll {
		c.AddDirtyTables(tables...)
	}
}

// ScheduleFull schedules a table-by-table comparison of all replicas.
func (c *Node) ScheduleFull() { c.compareAll, c.expected = true, nil }

// Expect schedules a comparison of all replicas that tries the digest e first. e may be nil.
func (c *Node) Expect(e *ExpectedDigest) {
	c.compareAll, c.expected, c.assignedTables = true, e, nil
	if e != nil {
		c.assignedTables = e.tables
		c.AddDirtyTables(e.inexactTables...)
	}
}

// markRecheckTablesDirty moves the tables in c.recheck to the dirty set.
func (c *Node) markRecheckTablesDirty() {
	c.AddDirtyTables(c.recheck...)
	c.recheck = nil
}

// MarkAllTablesDirty marks as dirty every table that the node reports or should report.
func (c *Node) MarkAllTablesDirty() {
	for _, table := range c.assignedTables {
		c.AddDirtyTables(table.id)
	}
	for _, r := range c.reported.Replicas {
		c.AddDirtyTables(r.Region.Table())
	}
	for table := range c.differences {
		c.AddDirtyTables(table)
	}
}

// NeedsComparison reports whether any table must be compared.
func (c *Node) NeedsComparison() bool {
	return c.compareAll || len(c.dirty) > 0
}

// HasDirtyTables reports whether an individual table is marked dirty.
func (c *Node) HasDirtyTables() bool {
	return len(c.dirty) > 0
}

// NeedsReconcile reports whether a comparison, a difference or a drop is pending.
func (c *Node) NeedsReconcile() bool {
	return c.compareAll || len(c.dirty) > 0 || len(c.differences) > 0 || len(c.heldDrops) > 0
}
