package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv"
	tableschema "github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// createConcurrency is how many replicas of a table are created at the same time.
	createConcurrency = 16
	// commitTimeReserve is the part of the creation deadline that is reserved for the commit.
	commitTimeReserve = 3 * time.Second
	// abortTimeout limits the attempt to abort a failed creation. If the attempt fails, metasrv
	// aborts the creation at its deadline.
	abortTimeout = 3 * time.Second
)

// CreateTable asks metasrv to plan the table, creates all replicas on the datanodes, and commits
// the table. If a datanode can't be reached, CreateTable asks for another plan without it. After an
// error, the table doesn't exist, or metasrv drops it at the creation deadline.
func (c *Cluster) CreateTable(ctx context.Context, t *NewTable) error {
	if err := c.checkNoCaseConflict(ctx, t.Name); err != nil {
		return err
	}
	excluded := c.findUnreachableNodes(ctx, c.unreachable.list(), reconnectTimeout)
	for {
		plan, peers, err := c.planTable(ctx, t, excluded)
		if err != nil {
			return excluded.annotateError(err)
		}
		if err := c.checkConcurrentNameClash(ctx, plan.GetTable().GetId(), t.Name); err != nil {
			return c.abortCreation(ctx, t, plan, err)
		}
		found := c.findUnreachableNodes(ctx, peers, connectTimeout)
		if len(found) == 0 {
			return c.createPlannedTable(ctx, t, plan, peers)
		}
		known := len(excluded)
		maps.Copy(excluded, found)
		err = c.abortCreation(ctx, t, plan, errors.New(excluded.String()))
		// Give up if this plan contained no newly unreachable datanode. An older metasrv ignores
		// the excluded nodes and may choose them again, so the loop could repeat forever.
		if err == nil || len(excluded) == known || ctx.Err() != nil {
			return err
		}
	}
}

// planTable asks metasrv to reserve the table's name and to place its replicas, avoiding the
// excluded datanodes.
func (c *Cluster) planTable(ctx context.Context, t *NewTable, excluded unreachableNodes) (*metasrvpb.TableRoute, []*metasrvpb.Peer, error) {
	resp, err := c.router.Create(ctx, &metasrvpb.CreateRequest{
		TableName:          tableNameProto(t.Name),
		PartitionRule:      t.Rule,
		Schema:             t.Schema,
		Replicas:           t.Replicas,
		UnreachableNodeIds: excluded.ids(),
	})
	if err != nil {
		return nil, nil, fmt.Errorf("create table %s: %w", t.Name, toReadableError(err))
	}
	if len(resp.GetTableRoutes()) != 1 {
		return nil, nil, metasrv.ErrInternal.With("create table %s: response has %d routes", t.Name, len(resp.GetTableRoutes()))
	}
	return resp.GetTableRoutes()[0], resp.GetPeers(), nil
}

// createPlannedTable creates the replicas of a planned table and commits the table.
func (c *Cluster) createPlannedTable(ctx context.Context, t *NewTable, plan *metasrvpb.TableRoute, peers []*metasrvpb.Peer) error {
	created, err := c.createReplicas(ctx, plan, peers)
	if err == nil {
		err = c.commitTable(ctx, plan, created)
	}
	if err != nil {
		return c.abortCreation(ctx, t, plan, err)
	}
	c.routes.Invalidate(t.Name, 0)
	return nil
}

func (c *Cluster) createReplicas(
	ctx context.Context, plan *metasrvpb.TableRoute, peers []*metasrvpb.Peer,
) ([]*metasrvpb.CreatedReplica, error) {
	route, err := client.NewTableRoute(plan, peers)
	if err != nil {
		return nil, err
	}
	deadline := time.Duration(plan.GetCreationDeadlineMs()) * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, max(deadline/2, deadline-commitTimeReserve))
	defer cancel()
	var mu sync.Mutex
	var created []*metasrvpb.CreatedReplica
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(createConcurrency)
	for i := range route.Regions {
		r := &route.Regions[i]
		for k := range len(r.Followers) + 1 {
			g.Go(func() error {
				replica, err := c.createReplica(ctx, plan.GetTable(), route, r, k)
				if err != nil {
					return err
				}
				mu.Lock()
				defer mu.Unlock()
				created = append(created, replica)
				return nil
			})
		}
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return created, nil
}

// createReplica creates replica k of a region. Replica 0 is the region leader, and the others are
// followers.
func (c *Cluster) createReplica(
	ctx context.Context, table *metasrvpb.Table, route *client.TableRoute, r *client.Region, k int,
) (*metasrvpb.CreatedReplica, error) {
	all := append([]client.Endpoint{r.Leader}, r.Followers...)
	self := all[k]
	request := &tsdbpb.CreateRegionRequest{
		Route:           routeProto(route, r, self),
		ConfVersion:     r.ConfVersion,
		Role:            metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER,
		TableName:       table.GetTableName(),
		Schema:          table.GetSchema(),
		Table:           table,
		LeaderReplicaId: uint64(r.Leader.ReplicaID),
	}
	if k == 0 {
		request.Role = metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER
	}
	for i, e := range all {
		if i != k {
			request.Peers = append(request.Peers, &tsdbpb.ReplicaPeer{
				ReplicaId: uint64(e.ReplicaID),
				Peer:      &metasrvpb.Peer{Id: uint64(e.NodeID), Addr: e.Addr},
			})
		}
	}
	resp, err := c.createRegion(ctx, self, request)
	if err != nil {
		return nil, fmt.Errorf("create region %s on node %s at %s: %w", r.ID, self.NodeID, self.Addr, err)
	}
	return &metasrvpb.CreatedReplica{
		RegionId: uint64(r.ID), ReplicaId: uint64(self.ReplicaID), NodeId: uint64(self.NodeID),
		Incarnation: resp.GetIncarnation(),
	}, nil
}

// createRegion calls CreateRegion on a datanode. The RPC is idempotent, so transient errors are
// retried.
func (c *Cluster) createRegion(
	ctx context.Context, endpoint client.Endpoint, request *tsdbpb.CreateRegionRequest,
) (*tsdbpb.CreateRegionResponse, error) {
	for attempt := 1; ; attempt++ {
		node, err := c.nodes.datanode(endpoint)
		if err != nil {
			return nil, err
		}
		callCtx, cancel := context.WithTimeout(ctx, attemptTimeout)
		resp, err := node.CreateRegion(callCtx, request)
		cancel()
		if err == nil || !isTransient(err) || ctx.Err() != nil {
			return resp, err
		}
		if sleepBeforeRetry(ctx, attempt) != nil {
			return nil, err
		}
	}
}

func (c *Cluster) commitTable(ctx context.Context, plan *metasrvpb.TableRoute, created []*metasrvpb.CreatedReplica) error {
	_, err := c.catalog.CommitTable(ctx, &metasrvpb.CommitTableRequest{
		TableId:       plan.GetTable().GetId(),
		CreationToken: plan.GetCreationToken(),
		Replicas:      created,
	})
	if err != nil {
		return fmt.Errorf("commit: %w", err)
	}
	return nil
}

// abortCreation cancels the table's creation in metasrv, and returns an error that wraps cause. If
// the table turns out to be committed, it returns nil.
func (c *Cluster) abortCreation(ctx context.Context, t *NewTable, plan *metasrvpb.TableRoute, cause error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	id := plan.GetTable().GetId()
	_, err := c.catalog.AbortTable(ctx, &metasrvpb.AbortTableRequest{
		TableId: id, CreationToken: plan.GetCreationToken(), Reason: truncateAbortReason(cause.Error()),
	})
	if errors.Is(err, metasrv.ErrCreationEnded) {
		got, err := c.catalog.GetTable(ctx, &metasrvpb.GetTableRequest{TableId: id})
		if err == nil && got.GetTable().GetState() == metasrvpb.TableState_TABLE_STATE_PUBLIC {
			c.routes.Invalidate(t.Name, 0)
			return nil
		}
	}
	if err != nil && !errors.Is(err, metasrv.ErrCreationEnded) {
		c.cfg.Logger.Warn("creation is left to its deadline", "table_id", id, "error", err)
	}
	return fmt.Errorf("create table %s: %w", t.Name, cause)
}

func routeProto(t *client.TableRoute, r *client.Region, e client.Endpoint) *tsdbpb.Route {
	return &tsdbpb.Route{
		RegionId: uint64(r.ID), ReplicaId: uint64(e.ReplicaID), LeaderEpoch: r.LeaderEpoch, RouteVersion: t.Version,
		SchemaVersion: tableschema.Version(t.Schema),
	}
}

// maxAbortReasonBytes is the maximum length of the reason in an AbortTable request, in bytes. It is
// below metasrv's limit.
const maxAbortReasonBytes = 1000

// truncateAbortReason truncates text to maxAbortReasonBytes. metasrv rejects an AbortTable with an
// overlong reason, which would leave the table name reserved until the creation deadline.
func truncateAbortReason(text string) string {
	if len(text) <= maxAbortReasonBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxAbortReasonBytes], "") + "…"
}
