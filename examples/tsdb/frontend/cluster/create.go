package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	tableschema "github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/frontend"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// CreateTable creates a table with all its replicas, without the datanodes that fail. After an
// error, the table doesn't exist, or metasrv drops it at the creation deadline.
func (c *Cluster) CreateTable(ctx context.Context, t *NewTable) error {
	if err := c.checkNoCaseConflict(ctx, t.Name); err != nil {
		return err
	}
	var route *client.TableRoute
	options := frontend.CreateOptions{FailFast: true, OnPlaced: func(ctx context.Context, placed *client.TableRoute) error {
		route = placed
		return c.checkConcurrentNameClash(ctx, uint64(route.ID), t.Name)
	}}
	create := func(ctx context.Context, to *metasrvpb.Peer, request *datanodepb.CreateReplicaRequest) (*datanodepb.CreateReplicaResponse, error) {
		node, err := c.nodes.datanode(client.Endpoint{NodeID: metasrv.NodeID(to.GetId()), Addr: to.GetAddr()})
		if err != nil {
			return nil, err
		}
		resp, err := node.CreateRegion(ctx, createRegionRequest(route, request))
		return &datanodepb.CreateReplicaResponse{Incarnation: resp.GetIncarnation()}, err
	}
	request := &metasrvpb.CreateRequest{
		TableName: tableNameProto(t.Name), PartitionRule: t.Rule, Schema: t.Schema, Replicas: t.Replicas, MinInSyncReplicas: t.MinInSyncReplicas,
	}
	for attempt := 1; ; attempt++ {
		err := c.kit.CreateTableWithOptions(ctx, request, create, options)
		if err == nil {
			return nil
		}
		if !NeedsUpgrade(err) || !c.mayBeStarting() || sleepBeforeRetry(ctx, attempt) != nil {
			return fmt.Errorf("create table %s: %w", t.Name, toReadableError(err))
		}
	}
}

// mayBeStarting reports whether a refusal may come from a new cluster, which has yet to raise its
// version and to record the abilities of its nodes. Points would then get a plain table for good.
func (c *Cluster) mayBeStarting() bool {
	const startTimeout = 5 * time.Second
	c.firstUpgradeRefusal.CompareAndSwap(nil, new(time.Now()))
	return time.Since(*c.firstUpgradeRefusal.Load()) < startTimeout
}

// createRegionRequest converts the kit's request to the one that datanodes of all releases know.
func createRegionRequest(route *client.TableRoute, request *datanodepb.CreateReplicaRequest) *tsdbpb.CreateRegionRequest {
	config, table, own := request.GetConfig(), request.GetTable(), request.GetRoute().GetReplicaId()
	region := &client.Region{ID: metasrv.RegionID(config.GetRegionId()), LeaderEpoch: config.GetLeaderEpoch()}
	out := &tsdbpb.CreateRegionRequest{
		Route: routeProto(route, region, client.Endpoint{ReplicaID: metasrv.ReplicaID(own)}, request.GetRoute().GetStamp()),
		Role:  metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER, ConfVersion: config.GetConfVersion(), LeaderReplicaId: config.GetLeaderReplicaId(),
		TableName: table.GetTableName(), Schema: table.GetSchema(), Table: table,
	}
	if own == config.GetLeaderReplicaId() {
		out.Role = metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER
	}
	for _, r := range config.GetReplicas() {
		if r.GetReplicaId() != own {
			out.Peers = append(out.Peers, &tsdbpb.ReplicaPeer{ReplicaId: r.GetReplicaId(), Peer: r.GetPeer()})
		}
	}
	return out
}

func routeProto(t *client.TableRoute, r *client.Region, e client.Endpoint, stamp *metasrvpb.IncarnationStamp) *tsdbpb.Route {
	return &tsdbpb.Route{
		RegionId: uint64(r.ID), ReplicaId: uint64(e.ReplicaID), LeaderEpoch: r.LeaderEpoch, RouteVersion: t.Version,
		SchemaVersion: tableschema.Version(t.Schema), Stamp: stamp,
	}
}
