package inspect

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/production"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const pageSize = 1000

// Inventory reads the datanodes and the cluster's minimum of in-sync replicas.
func (s Source) Inventory(ctx context.Context) (*production.Inventory, error) {
	cluster := metasrvpb.NewClusterClient(s.Cluster)
	config, err := call(ctx, s, cluster.GetConfig, &metasrvpb.GetConfigRequest{})
	if err != nil {
		return nil, err
	}
	var nodes []*metasrvpb.Node
	for token := ""; ; {
		page, err := call(ctx, s, cluster.ListNodes, &metasrvpb.ListNodesRequest{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, Limit: pageSize, PageToken: token})
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, page.GetNodes()...)
		if token = page.GetNextPageToken(); token == "" {
			return production.NewInventory(nodes, config.GetConfig().GetMinInSyncReplicas()), nil
		}
	}
}

// EachTable calls visit for each public table, until it fails. It holds one page at a time.
func (s Source) EachTable(ctx context.Context, v *production.Inventory, visit func(*metasrvpb.TableProtection) error) error {
	var after uint64
	for token := ""; ; {
		page, err := call(ctx, s, metasrvpb.NewMaintenanceClient(s.Cluster).ListTableProtections, &metasrvpb.ListTableProtectionsRequest{PageToken: token})
		if isEarlierRelease(err) {
			return s.eachListedTable(ctx, v, after, visit)
		}
		if err != nil {
			return err
		}
		for _, t := range page.GetTables() {
			if err := visit(t); err != nil {
				return err
			}
			after = t.GetTableId()
		}
		if token = page.GetNextPageToken(); token == "" {
			return nil
		}
	}
}

// Refresh returns the current form of t, or nil if the table is gone. It returns t if a member of
// an earlier release responds.
func (s Source) Refresh(ctx context.Context, t *metasrvpb.TableProtection) (*metasrvpb.TableProtection, error) {
	request := &metasrvpb.ListTableProtectionsRequest{TableId: t.GetTableId()}
	page, err := call(ctx, s, metasrvpb.NewMaintenanceClient(s.Cluster).ListTableProtections, request)
	if isEarlierRelease(err) {
		return t, nil
	}
	if tables := page.GetTables(); len(tables) > 0 {
		return tables[0], nil
	}
	return nil, err
}

// Summary reads only Facts.Protection.
func (s Source) Summary(ctx context.Context) (*metasrvpb.ProtectionSummary, error) {
	var f production.Facts
	s.readProtection(ctx, &f)
	return f.Protection, f.ProtectionError
}

// summarizeRegions replaces GetProtection for a member of an earlier release.
func (s Source) summarizeRegions(ctx context.Context) (*metasrvpb.ProtectionSummary, error) {
	v, err := s.Inventory(ctx)
	if err != nil {
		return nil, err
	}
	tally := production.NewTally(v, time.Now())
	err = s.eachListedTable(ctx, v, 0, func(t *metasrvpb.TableProtection) error {
		tally.Add(t)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return tally.Summary(), nil
}

// eachListedTable is EachTable for a member of an earlier release, from the table with an id above
// after. A page of regions ends with a table, so no table spans two pages.
func (s Source) eachListedTable(ctx context.Context, v *production.Inventory, after uint64, visit func(*metasrvpb.TableProtection) error) error {
	for token := ""; ; {
		page, err := call(ctx, s, metasrvpb.NewClusterClient(s.Cluster).ListRegions, &metasrvpb.ListRegionsRequest{Limit: pageSize, PageToken: token})
		if err != nil {
			return err
		}
		for _, regions := range groupByTable(page.GetRegions()) {
			if tableOf(regions[0]) <= after || regions[0].GetTableState() != metasrvpb.TableState_TABLE_STATE_PUBLIC {
				continue
			}
			t, err := s.describeTable(ctx, v, regions)
			if status.Code(err) == codes.NotFound {
				continue
			}
			if err != nil {
				return err
			}
			if err := visit(t); err != nil {
				return err
			}
		}
		if token = page.GetNextPageToken(); token == "" {
			return nil
		}
	}
}

func tableOf(r *metasrvpb.RegionInfo) uint64 {
	return uint64(metasrv.RegionID(r.GetRegionId()).Table())
}

func groupByTable(regions []*metasrvpb.RegionInfo) (tables [][]*metasrvpb.RegionInfo) {
	for i, r := range regions {
		if i == 0 || tableOf(r) != tableOf(regions[i-1]) {
			tables = append(tables, nil)
		}
		tables[len(tables)-1] = append(tables[len(tables)-1], r)
	}
	return tables
}

// describeTable takes the most replicas of a region for the replication factor, which earlier
// releases don't tell.
func (s Source) describeTable(ctx context.Context, v *production.Inventory, regions []*metasrvpb.RegionInfo) (*metasrvpb.TableProtection, error) {
	t := production.NewTable(tableOf(regions[0]), regions[0].GetTableName())
	table, err := call(ctx, s, metasrvpb.NewCatalogClient(s.Cluster).GetTable, &metasrvpb.GetTableRequest{TableId: t.TableId})
	if err != nil {
		return nil, err
	}
	t.MinInSyncReplicas = table.GetMinInSyncReplicas()
	var factor uint32
	for _, region := range regions {
		var replicas []production.Replica
		for _, r := range region.GetReplicas() {
			if r.GetRole() != metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER {
				replicas = append(replicas, production.Replica{Node: r.GetPeer().GetId(), InSync: r.GetInSync() && !r.GetLost()})
			}
		}
		v.AddRegion(t, replicas)
		factor = max(factor, uint32(len(replicas)))
	}
	t.ReplicationFactor = factor
	return t, nil
}
