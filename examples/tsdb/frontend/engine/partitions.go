package engine

import (
	"context"

	"github.com/dolthub/go-mysql-server/sql"
	infoschema "github.com/dolthub/go-mysql-server/sql/information_schema"
	"github.com/dolthub/go-mysql-server/sql/types"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// regionLister is a Store that knows the regions of its tables. With any other Store,
// information_schema.partitions is empty.
type regionLister interface {
	Regions(ctx context.Context, t *cluster.Table) ([]*metasrvpb.RegionInfo, error)
}

var _ regionLister = (*cluster.Cluster)(nil)

// partitionsSchema adds the region and its leader to MySQL's information_schema.partitions.
func partitionsSchema(standard sql.Schema) sql.Schema {
	schema := append(standard.Copy(),
		&sql.Column{Name: "REGION_ID", Type: types.Uint64},
		&sql.Column{Name: "LEADER_NODE_ID", Type: types.Uint64},
		&sql.Column{Name: "LEADER_ADDRESS", Type: types.Text})
	for _, c := range schema {
		c.Source, c.Nullable = infoschema.PartitionsTableName, true
	}
	return schema
}

// partitionsRows returns a row for each region of t.
func (s informationSchema) partitionsRows(ctx *sql.Context, t *cluster.Table) ([]sql.Row, error) {
	lister, ok := s.store.(regionLister)
	if !ok {
		return nil, nil
	}
	var regions []*metasrvpb.RegionInfo
	var layout partitionLayout
	// A split or a merge between the two reads changes the number of partitions.
	for attempt := 0; attempt < 3 && len(regions) != max(1, len(layout.names)); attempt++ {
		var err error
		if regions, err = lister.Regions(ctx, t); err != nil {
			return nil, err
		}
		// The rule is read last, and by id. So this fails if the regions belong to a newer table.
		rule, err := s.store.PartitionRule(ctx, t)
		if err != nil {
			return nil, err
		}
		layout = newPartitionLayout(t, rule)
	}
	rows := make([]sql.Row, len(regions))
	for i, region := range regions {
		rows[i] = partitionRow(t, layout, region)
	}
	return rows, nil
}

// partitionRow returns the row of a region. Unknown values are NULL.
func partitionRow(t *cluster.Table, layout partitionLayout, region *metasrvpb.RegionInfo) sql.Row {
	var name, position, method, columns, bound, rows, rowBytes, bytes, node, address any
	n := int(region.GetPartitionNumber())
	if n < len(layout.names) {
		name, position, method, columns = layout.names[n], uint32(n+1), layout.method, quoteIdentifiers(layout.columns)
	}
	if n < len(layout.bounds) {
		bound = layout.bounds[n]
	}
	for _, replica := range region.GetReplicas() {
		if replica.GetRole() != metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER {
			continue
		}
		node, address = replica.GetPeer().GetId(), replica.GetPeer().GetAddr()
		if stat := replica.GetStat(); stat != nil {
			rows, bytes, rowBytes = stat.GetApproximateRows(), stat.GetApproximateSize(), uint64(0)
			if stat.GetApproximateRows() > 0 {
				rowBytes = stat.GetApproximateSize() / stat.GetApproximateRows()
			}
		}
	}
	return sql.Row{
		catalogName, t.Name.Schema, t.Name.Table, name, nil, position, nil, method, nil, columns, nil, bound,
		rows, rowBytes, bytes, nil, uint64(0), uint64(0), nil, nil, nil, nil, "", "default", nil,
		region.GetRegionId(), node, address,
	}
}

var _ sql.StatisticsTable = (*table)(nil)

// RowCount implements sql.StatisticsTable, for information_schema.tables. It is an estimate.
func (t *table) RowCount(ctx *sql.Context) (rows uint64, exact bool, err error) {
	rows, _, err = t.size(ctx)
	return rows, false, err
}

// DataLength implements sql.StatisticsTable.
func (t *table) DataLength(ctx *sql.Context) (uint64, error) {
	_, bytes, err := t.size(ctx)
	return bytes, err
}

func (t *table) size(ctx *sql.Context) (rows, bytes uint64, err error) {
	lister, ok := t.store.(regionLister)
	if !ok {
		return 0, 0, nil
	}
	regions, err := lister.Regions(ctx, t.t)
	if err != nil && !isDropped(err) {
		return 0, 0, toMySQLError(err)
	}
	for _, region := range regions {
		for _, replica := range region.GetReplicas() {
			if stat := replica.GetStat(); replica.GetRole() == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER {
				rows, bytes = rows+stat.GetApproximateRows(), bytes+stat.GetApproximateSize()
			}
		}
	}
	return rows, bytes, nil
}
