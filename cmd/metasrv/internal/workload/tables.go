package workload

import (
	"context"
	"errors"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/clienttest"
	"github.com/metasrv/metasrv/cmd/metasrv/internal/linear"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// creationTimeoutMs exceeds any test run, so that the server never aborts a table creation by
// itself.
const creationTimeoutMs = 24 * 60 * 60 * 1000

// runRandomTableOp performs a random create, commit, abort, drop or get of a table.
func (w *worker) runRandomTableOp(ctx context.Context) {
	name := w.Tables[w.random.IntN(len(w.Tables))]
	switch {
	case len(w.pendingTables) > 0 && w.chance(70):
		first := w.pendingTables[0]
		w.pendingTables = w.pendingTables[1:]
		w.commitOrAbort(ctx, first)
	case w.chance(35):
		w.createTable(ctx, name)
	case w.chance(50):
		w.dropTable(ctx, name)
	default:
		w.getTable(ctx, name)
	}
}

func (w *worker) createTable(ctx context.Context, name string) {
	request := clienttest.HashTable(name, 1, 1)
	request.CreationTimeoutMs = creationTimeoutMs
	p := w.History.Begin(w.id, linear.TableCall{Op: linear.CreateTable, Name: name})
	result, err := w.Client.Router().Create(ctx, request)
	if !w.recordRouteOutcome(p, result.GetTableRoutes(), err, metasrv.ErrTableExists) {
		return
	}
	route := result.GetTableRoutes()[0]
	commit := &metasrvpb.CommitTableRequest{TableId: route.GetTable().GetId(), CreationToken: route.GetCreationToken()}
	for _, r := range route.GetRegionRoutes() {
		node := result.GetPeers()[r.GetLeaderPeerIndex()].GetId()
		commit.Replicas = append(commit.Replicas, &metasrvpb.CreatedReplica{
			RegionId: r.GetRegion().GetId(), ReplicaId: r.GetLeaderReplicaId(), NodeId: node, Incarnation: w.Incarnation(node),
		})
	}
	w.pendingTables = append(w.pendingTables, pendingTable{name, commit})
}

// commitOrAbort commits the pending table c, or aborts it with a probability of 20%.
func (w *worker) commitOrAbort(ctx context.Context, c pendingTable) {
	id := c.commit.GetTableId()
	if w.chance(20) {
		p := w.History.Begin(w.id, linear.TableCall{Op: linear.AbortTable, Name: c.name, ID: id})
		_, err := w.Client.Catalog().AbortTable(ctx, &metasrvpb.AbortTableRequest{
			TableId: id, CreationToken: c.commit.GetCreationToken(), Reason: "given up by the test",
		})
		w.recordOutcome(p, id, err, metasrv.ErrCreationEnded, metasrv.ErrTableNotFound)
		return
	}
	p := w.History.Begin(w.id, linear.TableCall{Op: linear.CommitTable, Name: c.name, ID: id})
	_, err := w.Client.Catalog().CommitTable(ctx, c.commit)
	w.recordOutcome(p, id, err, metasrv.ErrCreationEnded, metasrv.ErrTableNotFound)
}

func (w *worker) dropTable(ctx context.Context, name string) {
	p := w.History.Begin(w.id, linear.TableCall{Op: linear.DropTable, Name: name})
	result, err := w.Client.Router().Delete(ctx, &metasrvpb.DeleteRequest{TableName: clienttest.TableName(name)})
	w.recordRouteOutcome(p, result.GetTableRoutes(), err, metasrv.ErrTableNotFound)
}

// getTable looks up the named table on a random member. A failed read isn't recorded.
func (w *worker) getTable(ctx context.Context, name string) {
	request := &metasrvpb.GetTableRequest{TableName: clienttest.TableName(name)}
	p := w.History.Begin(w.id, linear.TableCall{Op: linear.GetTable, Name: name})
	result, err := metasrvpb.NewCatalogClient(w.randomMember().Conn).GetTable(ctx, request)
	switch {
	case err == nil:
		p.End(linear.TableResponse{ID: result.GetTable().GetId()}, nil)
	case client.Reason(err) == metasrv.ErrTableNotFound.Reason:
		p.End(linear.TableResponse{Refused: true}, nil)
	}
}

func (w *worker) recordRouteOutcome(p *linear.PendingOp, routes []*metasrvpb.TableRoute, err error, refusals ...error) bool {
	var id uint64
	if err == nil {
		id = routes[0].GetTable().GetId()
	}
	return w.recordOutcome(p, id, err, refusals...)
}

// recordOutcome records the result of a table operation, and reports whether it succeeded. refusals
// lists the errors that the model expects. Other definite failures have no effect, so they aren't
// recorded.
func (w *worker) recordOutcome(p *linear.PendingOp, id uint64, err error, refusals ...error) (done bool) {
	switch {
	case err == nil:
		p.End(linear.TableResponse{ID: id}, nil)
		return true
	case errors.Is(err, metasrv.ErrOutcomeUnknown):
		p.EndWithUnknownOutcome()
		return false
	}
	for _, refusal := range refusals {
		if errors.Is(err, refusal) {
			p.End(linear.TableResponse{Refused: true}, nil)
		}
	}
	return false
}

// pendingTable is a table that has been created but not committed yet.
type pendingTable struct {
	name   string
	commit *metasrvpb.CommitTableRequest
}
