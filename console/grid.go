package console

import (
	"cmp"
	"maps"
	"slices"
)

// The grid has a column for each region of a page, and a row for each datanode.
const maxGridColumns, maxGridRows = 32, 96

// gridTotals counts the replicas of the whole table in a zone or on a datanode.
type gridTotals struct{ Replicas, Leaders int }

type gridZone struct {
	Name string
	gridTotals
	Rows []*gridRow
}

type gridRow struct {
	ID   uint64
	Node node
	gridTotals
	// Cells has the datanode's replica of each shown region, if it has one.
	Cells []replica
}

// gridColumns returns a number of regions whose replicas fit into maxGridRows.
func gridColumns(regions []region) int {
	replicas := 1
	for _, r := range regions {
		replicas = max(replicas, len(r.GetReplicas()))
	}
	return max(1, min(maxGridColumns, maxGridRows/replicas))
}

// newGrid arranges the replicas of the shown regions by zone and datanode. If the table is on more
// than maxGridRows datanodes, it omits those without a shown replica.
func newGrid(all, shown []region, nodes []node) (zones []gridZone) {
	rows := map[uint64]*gridRow{}
	for _, r := range all {
		for _, c := range r.AllReplicas() {
			id := c.GetPeer().GetId()
			if rows[id] == nil {
				rows[id] = &gridRow{ID: id, Cells: make([]replica, len(shown))}
			}
			if rows[id].Replicas++; c.Leads() {
				rows[id].Leaders++
			}
		}
	}
	visible := map[uint64]bool{}
	for column, r := range shown {
		for _, c := range r.AllReplicas() {
			rows[c.GetPeer().GetId()].Cells[column], visible[c.GetPeer().GetId()] = c, true
		}
	}
	for _, n := range nodes {
		if row := rows[n.ID()]; row != nil {
			row.Node = n
		}
	}
	byZone := func(a, b *gridRow) int {
		return cmp.Or(cmp.Compare(a.Node.Zone(), b.Node.Zone()), cmp.Compare(a.ID, b.ID))
	}
	for _, row := range slices.SortedFunc(maps.Values(rows), byZone) {
		if len(zones) == 0 || zones[len(zones)-1].Name != row.Node.Zone() {
			zones = append(zones, gridZone{Name: row.Node.Zone()})
		}
		zone := &zones[len(zones)-1]
		zone.Replicas, zone.Leaders = zone.Replicas+row.Replicas, zone.Leaders+row.Leaders
		if visible[row.ID] || len(rows) <= maxGridRows {
			zone.Rows = append(zone.Rows, row)
		}
	}
	return slices.DeleteFunc(zones, func(z gridZone) bool { return len(z.Rows) == 0 })
}
