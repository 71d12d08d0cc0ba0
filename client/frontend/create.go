package frontend

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

const (
	createConcurrency = 16
	// abortTimeout limits the abort of a failed creation. metasrv aborts it at its deadline anyway.
	abortTimeout = 3 * time.Second
	// nodeTimeout is how long a datanode may take to register, or to create a replica.
	nodeTimeout = 15 * time.Second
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

// Key returns the argument of Do for a key of a KeyValueTable.
func Key(key string) []partition.Value { return []partition.Value{partition.Bytes([]byte(key))} }

// Creator passes request to CreateReplica on a datanode.
type Creator func(ctx context.Context, to *metasrvpb.Peer, request *datanodepb.CreateReplicaRequest) (*datanodepb.CreateReplicaResponse, error)

// CreateTable has metasrv place a table, creates its replicas, and commits it. If a datanode keeps
// failing, it places the table again without that node. It returns metasrv.ErrTableExists if the
// name is taken. The table exists as a whole or not at all. With too few datanodes, CreateTable
// waits up to 15 s for more.
func (f *Frontend) CreateTable(ctx context.Context, request *metasrvpb.CreateRequest, create Creator) error {
	request = proto.CloneOf(request)
	for failures := error(nil); ; {
		resp, err := f.place(ctx, request)
		if err != nil {
			return errors.Join(failures, err)
		}
		plan := resp.GetTableRoutes()[0]
		route, err := client.NewTableRoute(plan, resp.GetPeers())
		if err == nil {
			err = f.createAndCommit(ctx, plan, route, create)
			f.routes.Invalidate(route.Name, 0)
		}
		if err == nil {
			return nil
		}
		aborting, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		_, _ = f.client.Catalog().AbortTable(aborting, &metasrvpb.AbortTableRequest{ // see abortTimeout
			TableId: plan.GetTable().GetId(), CreationToken: plan.GetCreationToken(), Reason: fmt.Sprintf("%.200s", strings.ToValidUTF8(err.Error(), "?")),
		})
		cancel()
		failed, ok := errors.AsType[*nodeError](err)
		if failures = errors.Join(failures, err); !ok || !isTransient(err) || ctx.Err() != nil || slices.Contains(request.UnreachableNodeIds, uint64(failed.NodeID)) {
			return failures
		}
		request.UnreachableNodeIds = append(request.UnreachableNodeIds, uint64(failed.NodeID))
	}
}

// place has metasrv place a table. It waits for datanodes that may just be starting.
func (f *Frontend) place(ctx context.Context, request *metasrvpb.CreateRequest) (*metasrvpb.RouteResponse, error) {
	for began := time.Now(); ; {
		resp, err := f.client.Router().Create(ctx, request)
		if !errors.Is(err, metasrv.ErrNoLiveDatanode) && !errors.Is(err, metasrv.ErrTooFewDatanodes) ||
			len(request.GetUnreachableNodeIds()) > 0 || time.Since(began) > nodeTimeout {
			return resp, err
		}
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(refreshInterval):
		}
	}
}

// nodeError is the failure of one datanode.
type nodeError struct {
	client.Endpoint
	cause error
}

func (e *nodeError) Error() string {
	return fmt.Sprintf("create a replica on node %s at %s: %v", e.NodeID, e.Addr, e.cause)
}
func (e *nodeError) Unwrap() error { return e.cause }

func (f *Frontend) createAndCommit(ctx context.Context, plan *metasrvpb.TableRoute, route *client.TableRoute, create Creator) error {
	commit := &metasrvpb.CommitTableRequest{TableId: uint64(route.ID), CreationToken: plan.GetCreationToken()}
	group, creating := errgroup.WithContext(ctx)
	group.SetLimit(createConcurrency)
	for _, region := range route.Regions {
		replicas := append([]client.Endpoint{region.Leader}, region.Followers...)
		config := &metasrvpb.RegionConfig{
			RegionId: uint64(region.ID), LeaderEpoch: region.LeaderEpoch, ConfVersion: region.ConfVersion, LeaderReplicaId: uint64(region.Leader.ReplicaID),
		}
		for _, r := range replicas {
			config.Replicas = append(config.Replicas, &metasrvpb.ReplicaConfig{ReplicaId: uint64(r.ReplicaID), Peer: peerOf(r), InSync: true})
		}
		for _, r := range replicas {
			created := &metasrvpb.CreatedReplica{RegionId: uint64(region.ID), ReplicaId: uint64(r.ReplicaID), NodeId: uint64(r.NodeID)}
			commit.Replicas = append(commit.Replicas, created)
			group.Go(func() error {
				limited, cancel := context.WithTimeout(creating, nodeTimeout)
				defer cancel()
				return retry(limited, func(ctx context.Context) (<-chan struct{}, error) {
					resp, err := create(ctx, peerOf(r), &datanodepb.CreateReplicaRequest{Route: f.RouteTo(&region, r), Config: config, Table: plan.GetTable()})
					if created.Incarnation = resp.GetIncarnation(); err != nil {
						return nil, &nodeError{r, err}
					}
					return nil, nil
				})
			})
		}
	}
	if err := group.Wait(); err != nil {
		return err
	}
	_, err := f.client.Catalog().CommitTable(ctx, commit)
	return err
}
