package frontend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/internal/sleep"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

const (
	createConcurrency = 16
	// abortTimeout limits the abort of a failed creation. metasrv aborts it at its deadline anyway.
	abortTimeout = 3 * time.Second
	// commitTime is the part of the creation deadline that is reserved for the commit.
	commitTime = 3 * time.Second
	// nodeTimeout is how long a datanode may take to register, or to create a replica.
	nodeTimeout = 15 * time.Second
	// versionTimeout is how long a new cluster may take to raise its version, and to learn the
	// abilities of its datanodes from their next heartbeats.
	versionTimeout = 3 * time.Second
)

// TableName returns the full name of a table in the default schema.
func TableName(table string) metasrv.TableName {
	return metasrv.TableName{Catalog: metasrv.DefaultCatalog, Schema: metasrv.DefaultSchema, Table: table}
}

// KeyValueTable describes a table in the default schema with the byte columns key and value. Keys
// are spread over the regions by their hash.
func KeyValueTable(table string, regions, replicas uint32) *metasrvpb.CreateRequest {
	return &metasrvpb.CreateRequest{
		TableName: &metasrvpb.TableName{CatalogName: metasrv.DefaultCatalog, SchemaName: metasrv.DefaultSchema, TableName: table},
		Schema: &metasrvpb.TableSchema{PrimaryKey: []string{"key"}, Columns: []*metasrvpb.Column{
			{Name: "key", Type: metasrvpb.DataType_DATA_TYPE_BYTES}, {Name: "value", Type: metasrvpb.DataType_DATA_TYPE_BYTES},
		}},
		PartitionRule: &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Hash{Hash: &metasrvpb.HashRule{Columns: []string{"key"}, Partitions: regions}}},
		Replicas:      replicas,
	}
}

// KeyRangeTable is like KeyValueTable, but each region has a range of keys. The table begins with
// one region, and its splits make further ones.
func KeyRangeTable(table string, replicas uint32) *metasrvpb.CreateRequest {
	request := KeyValueTable(table, 1, replicas)
	request.PartitionRule = nil
	return request
}

// Key returns the argument of Do for a key of a KeyValueTable.
func Key(key string) []partition.Value { return []partition.Value{partition.Bytes([]byte(key))} }

// Creator passes request to CreateReplica on a datanode.
type Creator func(ctx context.Context, to *metasrvpb.Peer, request *datanodepb.CreateReplicaRequest) (*datanodepb.CreateReplicaResponse, error)

// CreateOptions changes how a table is created.
type CreateOptions struct {
	// OnPlaced is called after each placement, before its replicas are created. An error aborts it.
	OnPlaced func(ctx context.Context, route *client.TableRoute) error
	// FailFast returns at once if there are too few datanodes.
	FailFast bool
}

// CreateTable has metasrv place a table, creates its replicas, and commits it. If a datanode keeps
// failing, it places the table again without that node. It returns metasrv.ErrTableExists if the
// name is taken. The table exists as a whole or not at all. With too few datanodes, CreateTable
// waits up to 15 s for more. create may be nil only for a table on shared storage.
func (f *Frontend) CreateTable(ctx context.Context, request *metasrvpb.CreateRequest, create Creator) error {
	return f.CreateTableWithOptions(ctx, request, create, CreateOptions{})
}

// CreateTableWithOptions is like CreateTable.
func (f *Frontend) CreateTableWithOptions(ctx context.Context, request *metasrvpb.CreateRequest, create Creator, options CreateOptions) error {
	began, failed := time.Now(), f.stillUnreachable(ctx)
	for {
		without := proto.CloneOf(request)
		without.UnreachableNodeIds = slices.AppendSeq(without.UnreachableNodeIds, maps.Keys(failed))
		resp, err := f.client.Router().Create(ctx, without)
		if err != nil {
			if options.FailFast || time.Since(began) >= retryTimeFor(err) || !sleep.For(ctx, refreshInterval) {
				return failed.appendTo(err)
			}
			failed.forgetReachable(f.stillUnreachable(ctx)) // a datanode may just have restarted
			continue
		}
		err = f.createPlaced(ctx, resp, create, options)
		more, _ := errors.AsType[nodeErrors](err)
		known := len(failed)
		maps.Copy(failed, more)
		if len(failed) == known || ctx.Err() != nil { // an earlier release may choose the same nodes again
			return err
		}
	}
}

// createPlaced creates and commits a placed table, or else aborts it. It returns nodeErrors if
// other datanodes may succeed.
func (f *Frontend) createPlaced(ctx context.Context, placed *metasrvpb.RouteResponse, create Creator, options CreateOptions) error {
	if len(placed.GetTableRoutes()) != 1 {
		return metasrv.ErrInternal.With("the placement has %d routes", len(placed.GetTableRoutes()))
	}
	plan := placed.GetTableRoutes()[0]
	route, err := client.NewTableRoute(plan, placed.GetPeers())
	if err != nil {
		return f.abort(ctx, plan, err)
	}
	defer f.routes.Invalidate(route.Name, 0)
	if options.OnPlaced != nil {
		if err := options.OnPlaced(ctx, route); err != nil {
			return f.abort(ctx, plan, err)
		}
	}
	if failed := f.findUnreachable(ctx, placed.GetPeers(), f.cfg.ConnectTimeout); len(failed) > 0 {
		return f.abort(ctx, plan, failed)
	}
	if err := f.createAndCommit(ctx, plan, route, create); err != nil {
		return f.abort(ctx, plan, err)
	}
	return nil
}

// abort ends a creation, and returns cause. It returns nil if the commit has succeeded after all.
func (f *Frontend) abort(ctx context.Context, plan *metasrvpb.TableRoute, cause error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	id := plan.GetTable().GetId()
	_, err := f.client.Catalog().AbortTable(ctx, &metasrvpb.AbortTableRequest{
		TableId: id, CreationToken: plan.GetCreationToken(), Reason: shorten(cause.Error()),
	})
	if !errors.Is(err, metasrv.ErrCreationEnded) {
		return cause // see abortTimeout
	}
	resp, err := f.client.Catalog().GetTable(ctx, &metasrvpb.GetTableRequest{TableId: id})
	if err == nil && resp.GetTable().GetState() == metasrvpb.TableState_TABLE_STATE_PUBLIC {
		return nil
	}
	return cause
}

func (f *Frontend) createAndCommit(ctx context.Context, plan *metasrvpb.TableRoute, route *client.TableRoute, create Creator) error {
	commit := &metasrvpb.CommitTableRequest{TableId: uint64(route.ID), CreationToken: plan.GetCreationToken()}
	if create == nil {
		_, err := f.client.Catalog().CommitTable(ctx, commit)
		return err
	}
	deadline := time.Duration(plan.GetCreationDeadlineMs()) * time.Millisecond
	limited, cancel := context.WithTimeout(ctx, max(deadline/2, deadline-commitTime))
	defer cancel()
	group, creating := errgroup.WithContext(limited)
	group.SetLimit(createConcurrency)
	for _, region := range route.Regions {
		for r, request := range f.CreateReplicaRequests(plan.GetTable(), &region) {
			created := &metasrvpb.CreatedReplica{RegionId: uint64(region.ID), ReplicaId: uint64(r.ReplicaID), NodeId: uint64(r.NodeID)}
			commit.Replicas = append(commit.Replicas, created)
			group.Go(func() (err error) {
				created.Incarnation, err = createReplica(creating, r, request, create)
				return err
			})
		}
	}
	if err := group.Wait(); err != nil {
		return err
	}
	_, err := f.client.Catalog().CommitTable(ctx, commit)
	return err
}

// CreateReplicaRequests returns each replica of a new table's region, with the request that creates
// it.
func (f *Frontend) CreateReplicaRequests(table *metasrvpb.Table, region *client.Region) iter.Seq2[client.Endpoint, *datanodepb.CreateReplicaRequest] {
	replicas := append([]client.Endpoint{region.Leader}, region.Followers...)
	config := &metasrvpb.RegionConfig{
		RegionId: uint64(region.ID), LeaderEpoch: region.LeaderEpoch, ConfVersion: region.ConfVersion, LeaderReplicaId: uint64(region.Leader.ReplicaID),
	}
	for _, r := range replicas {
		config.Replicas = append(config.Replicas, &metasrvpb.ReplicaConfig{ReplicaId: uint64(r.ReplicaID), Peer: peerOf(r), InSync: true})
	}
	return func(yield func(client.Endpoint, *datanodepb.CreateReplicaRequest) bool) {
		for _, r := range replicas {
			if !yield(r, &datanodepb.CreateReplicaRequest{Route: f.RouteTo(region, r), Config: config, Table: table}) {
				return
			}
		}
	}
}

// createReplica creates one replica with retries, and returns the incarnation of its datanode.
func createReplica(ctx context.Context, on client.Endpoint, request *datanodepb.CreateReplicaRequest, create Creator) (incarnation uint64, err error) {
	limited, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	var storageErr error
	err = retry(limited, func(ctx context.Context, _ context.CancelFunc) (<-chan struct{}, error) {
		resp, err := create(ctx, peerOf(on), request)
		if isStorageError(err) {
			storageErr = err
			return nil, nil // another datanode is quicker than a repair
		}
		incarnation = resp.GetIncarnation()
		return nil, err
	})
	if err = cmp.Or(storageErr, err); err == nil {
		return incarnation, nil
	}
	err = fmt.Errorf("create a replica on node %s at %s: %w", on.NodeID, on.Addr, err)
	if isTransient(err) && ctx.Err() == nil {
		return 0, nodeErrors{uint64(on.NodeID): err}
	}
	return 0, err
}

// isStorageError reports whether a datanode has responded that its storage has failed.
func isStorageError(err error) bool {
	for _, d := range status.Convert(err).Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok && info.GetReason() == "STORAGE_FAILED" {
			return true
		}
	}
	return errors.Is(err, datanode.ErrDiskNotWritable) || errors.Is(err, datanode.ErrStorageFailed)
}

// retryTimeFor returns for how long a creation is repeated if metasrv refuses it with err.
func retryTimeFor(err error) time.Duration {
	switch {
	case errors.Is(err, metasrv.ErrNoLiveDatanode), errors.Is(err, metasrv.ErrTooFewDatanodes):
		return nodeTimeout
	case errors.Is(err, metasrv.ErrClusterVersion), errors.Is(err, metasrv.ErrNodeLacksAbility):
		return versionTimeout
	}
	return 0
}
