package shared

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/sleep"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// maxCreationPause limits the backoff of createShards.
	maxCreationPause = 10 * time.Second
	// restorePollInterval is how often keepShards checks whether the client has seen a restore.
	restorePollInterval = time.Second
)

// CreateTable is like Frontend.CreateTable for a table on shared storage. If the cluster has
// several stores, request.shared_store_id must name one. create passes each region to
// Node.CreateReplica. It may be nil unless the engine is a Creator.
func CreateTable(ctx context.Context, f *frontend.Frontend, request *metasrvpb.CreateRequest, create frontend.Creator) error {
	request = proto.CloneOf(request)
	request.Storage, request.Replicas = metasrvpb.StorageKind_STORAGE_KIND_SHARED, max(1, request.GetReplicas())
	return f.CreateTable(ctx, request, create)
}

// keepShards calls createShards once in each incarnation of the cluster, until ctx is done. A new
// registration is no reason for a call, because an operator may have dropped the table.
func (n *Node[R]) keepShards(ctx context.Context) error {
	for n.heartbeats.Incarnation() == 0 {
		if !sleep.For(ctx, pollInterval) {
			return nil
		}
	}
	for {
		incarnation := n.client.ClusterIncarnation()
		if err := n.createShards(ctx); err != nil {
			return err
		}
		for n.client.ClusterIncarnation() == incarnation {
			if !sleep.For(ctx, restorePollInterval) {
				return nil
			}
		}
	}
}

// createShards creates the table of Config.Shards, unless it exists. It returns an error only if a
// retry can't help.
func (n *Node[R]) createShards(ctx context.Context) error {
	f := frontend.New(n.client)
	defer f.Close()
	request := frontend.KeyValueTable(n.cfg.Service, n.cfg.Shards, 1)
	request.SharedStoreId = n.store.id
	for pause := pollInterval; ; pause = min(2*pause, maxCreationPause) {
		// ErrTableExists is no proof, because the creation by another node may still be aborted.
		_, err := f.Routes().Fresh(ctx, frontend.TableName(n.cfg.Service))
		if errors.Is(err, metasrv.ErrTableNotFound) {
			err = CreateTable(ctx, f, request, nil)
		}
		switch {
		case err == nil:
			return nil
		case errors.Is(err, metasrv.ErrInvalidArgument):
			return fmt.Errorf("create the table of the shards: %w", err)
		case errors.Is(err, metasrv.ErrPermissionDenied):
			return fmt.Errorf("create the table %q of the shards: %w. Create it once with the credentials of an admin or a frontend: "+
				"see docs/sharding-a-service.md", n.cfg.Service, err)
		case pause == maxCreationPause && ctx.Err() == nil:
			n.cfg.Logger.Warn("the table of the shards can't be created yet", "table", n.cfg.Service, "error", err)
		}
		if !sleep.For(ctx, pause) {
			return nil
		}
	}
}

// CreateReplica creates a region of a new table, and makes this node its owner. It can be repeated.
func (n *Node[R]) CreateReplica(ctx context.Context, request *datanodepb.CreateReplicaRequest) (*datanodepb.CreateReplicaResponse, error) {
	creator, _ := n.engine.(Creator)
	return n.CreateReplicaWith(ctx, request, creator)
}

// CreateReplicaWith is like CreateReplica, but creator stores the region in place of the engine.
// The Import of a backup uses it to store a region with rows.
func (n *Node[R]) CreateReplicaWith(ctx context.Context, request *datanodepb.CreateReplicaRequest, creator Creator) (*datanodepb.CreateReplicaResponse, error) {
	// Read first, so that the replica isn't attributed to a later registration.
	incarnation := n.heartbeats.Incarnation()
	if err := n.checkAddressee(ctx, request.GetRoute()); err != nil {
		return nil, err
	}
	table, config := request.GetTable(), request.GetConfig()
	info, err := n.regionInfo(table, config)
	if err != nil {
		return nil, err
	}
	if request.GetRoute().GetReplicaId() != config.GetLeaderReplicaId() {
		return nil, metasrv.InvalidArgument("config", "lacks the replica of the route")
	}
	response := &datanodepb.CreateReplicaResponse{Incarnation: incarnation}
	if o := n.lookup(info.Region); o != nil && uint64(o.replica) == config.GetLeaderReplicaId() && o.info.Epoch > info.Epoch {
		return response, nil // the commit has raised the epoch
	}
	if err := n.create(ctx, info, creator); err != nil {
		return nil, fmt.Errorf("create region %s: %w", info.Region, err)
	}
	if err := n.own(table, config); err != nil {
		return nil, err
	}
	return response, nil
}

func (n *Node[R]) create(ctx context.Context, info RegionInfo, creator Creator) error {
	table := info.Region.Table()
	if err := n.catalog.define(ctx, info.Table); err != nil {
		return err
	}
	if creator == nil {
		return nil
	}
	if err := n.catalog.checkNotPurged(ctx, table); err != nil {
		return err
	}
	if err := creator.Create(ctx, info); err != nil {
		return err
	}
	// If the creation was aborted meanwhile, its purge may have missed the new objects.
	err := n.catalog.checkNotPurged(ctx, table)
	if errors.Is(err, metasrv.ErrTableNotFound) {
		return errors.Join(err, n.purge(ctx, table))
	}
	return err
}
