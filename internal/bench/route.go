package bench

import (
	"context"
	"math/rand/v2"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// SchemaName is the schema in which the benchmarks create their tables. It is in the
// catalog catalogName.
const SchemaName = "bench"

const catalogName = "greptime"

// routeRequestPoolSize is the number of different requests that are encoded before the run.
const routeRequestPoolSize = 4096

// RouteBenchmark measures Router.Route with random tables of a schema. It writes nothing.
type RouteBenchmark struct {
	// Catalog and Schema identify the schema whose tables are looked up. Name is the unparsed
	// --schema value, for messages.
	Catalog, Schema, Name string
	// TablesPerCall is the number of tables that one request asks for.
	TablesPerCall int

	requests [][]byte
}

func (r *RouteBenchmark) buildWorkload(o *Options) (workload, error) {
	if r.TablesPerCall < 1 {
		return workload{}, optionErrorf("--tables-per-call is %d; it must be at least 1", r.TablesPerCall)
	}
	return workload{
		setUp:       func(ctx context.Context, c *client.Client) error { return r.encodeRequests(ctx, c, o) },
		newClientOp: r.newClientOp,
		itemUnit:    "routes", itemsPerOp: float64(r.TablesPerCall),
		settings: map[string]any{"schema": r.Name, "tables_per_call": r.TablesPerCall},
	}, nil
}

// encodeRequests encodes requests for random tables.
func (r *RouteBenchmark) encodeRequests(ctx context.Context, c *client.Client, o *Options) error {
	resp, err := c.ListTables(ctx, &metasrvpb.ListTablesRequest{CatalogName: r.Catalog, SchemaName: r.Schema})
	if err != nil {
		return err
	}
	tables := resp.GetTables()
	if len(tables) == 0 {
		return optionErrorf("schema %s has no tables to look up. Create some: metactl bench create-table --nodes 3 --keep", r.Name)
	}
	for range max(routeRequestPoolSize/r.TablesPerCall, 64) {
		req := &metasrvpb.RouteRequest{Header: o.readHeader()}
		for range r.TablesPerCall {
			req.TableNames = append(req.TableNames, tables[rand.IntN(len(tables))].GetTableName())
		}
		b, err := proto.Marshal(req)
		if err != nil {
			return err
		}
		r.requests = append(r.requests, b)
	}
	return nil
}

func (r *RouteBenchmark) newClientOp(l *connPool, client int) loadgen.Op {
	random := newClientRand(client)
	var resp loadgen.Response
	return func(context.Context, uint64) error {
		request := r.requests[random.IntN(len(r.requests))]
		return l.call(client, metasrvpb.Router_Route_FullMethodName, request, &resp)
	}
}
