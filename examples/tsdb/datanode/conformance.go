package datanode

import (
	"context"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// conformanceService lets "metactl check datanode" use the real write path and store. Its tables
// have the columns key and value.
type conformanceService struct {
	datanodepb.UnimplementedDatanodeServer
	s *Service
}

func (c conformanceService) CreateReplica(ctx context.Context, request *datanodepb.CreateReplicaRequest) (*datanodepb.CreateReplicaResponse, error) {
	response, err := c.s.manager.CreateReplica(ctx, request)
	return response, toStatus(err)
}

func (c conformanceService) Write(ctx context.Context, request *datanodepb.WriteRequest) (*datanodepb.WriteResponse, error) {
	state, err := c.s.manager.Lookup(request.GetRoute())
	if err != nil {
		return nil, toStatus(err)
	}
	rows := batch.New(state.Table.GetSchema().GetColumns())
	if err := rows.Append([]any{request.GetKey(), request.GetValue()}); err != nil {
		return nil, toStatus(err)
	}
	_, err = c.s.Write(ctx, &tsdbpb.WriteRequest{Route: tsdbRoute(request.GetRoute()), WriteId: request.GetWriteId(), Rows: rows.Take()})
	return &datanodepb.WriteResponse{}, err
}

// Read is stricter than a query: only the leader serves it, and it returns only replicated rows.
func (c conformanceService) Read(ctx context.Context, request *datanodepb.ReadRequest) (*datanodepb.ReadResponse, error) {
	response := &datanodepb.ReadResponse{}
	err := c.s.manager.Read(ctx, request.GetRoute(), func() (err error) {
		response.Value, err = c.queryValue(ctx, request)
		return err
	})
	return response, toStatus(err)
}

func (c conformanceService) queryValue(ctx context.Context, request *datanodepb.ReadRequest) (value []byte, err error) {
	r, err := c.s.replicaForRoute(tsdbRoute(request.GetRoute()))
	if err != nil {
		return nil, err
	}
	key := &metasrvpb.Value{Kind: &metasrvpb.Value_BytesValue{BytesValue: request.GetKey()}}
	filter := &tsdbpb.Filter{Column: "key", Comparison: tsdbpb.Comparison_COMPARISON_EQ, Values: []*metasrvpb.Value{key}}
	err = r.Query(ctx, &tsdbpb.QueryRequest{Columns: []string{"value"}, Filters: []*tsdbpb.Filter{filter}}, func(rows *tsdbpb.RowBatch) error {
		if rows.GetRowCount() > 0 {
			value, _ = batch.Value(rows.GetColumns()[0], 0).([]byte)
		}
		return nil
	})
	return value, err
}
