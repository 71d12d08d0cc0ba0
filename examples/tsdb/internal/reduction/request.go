// Package reduction converts the queries and rows of package client/query to and from the protocol
// of the datanodes.
package reduction

import (
	"time"

	"github.com/metasrv/metasrv/client/query"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// ToRequest returns the request that runs p on a region. It has neither a route nor filters.
func ToRequest(p *query.Plan) *tsdbpb.QueryRequest {
	q := p.Query()
	request := &tsdbpb.QueryRequest{Columns: q.Columns}
	if p.IsOrderLimit() {
		request.Limit = uint64(q.RowsPerGroup)
		for _, k := range q.OrderBy {
			request.Order = append(request.Order, &tsdbpb.Order{Column: k.Column, Descending: k.Descending})
		}
		return request
	}
	r := &tsdbpb.Reduction{RowsPerGroup: uint32(q.RowsPerGroup), WithTies: q.WithTies}
	for _, t := range q.GroupBy {
		r.GroupBy = append(r.GroupBy, termToProto(t))
	}
	for _, a := range q.Aggregates { // both enums have the same numbers
		r.Aggregates = append(r.Aggregates, &tsdbpb.Aggregate{Function: tsdbpb.AggregateFunction(a.Func), Term: termToProto(a.Term)})
	}
	for _, k := range q.OrderBy {
		r.OrderBy = append(r.OrderBy, &tsdbpb.SortKey{Term: termToProto(k.Term), Descending: k.Descending})
	}
	request.Reduction = r
	return request
}

// FromRequest returns the query of the request's reduction. query.NewPlan validates it.
func FromRequest(request *tsdbpb.QueryRequest) query.Query {
	r := request.GetReduction()
	q := query.Query{Columns: request.GetColumns(), RowsPerGroup: int(r.GetRowsPerGroup()), WithTies: r.GetWithTies()}
	for _, t := range r.GetGroupBy() {
		q.GroupBy = append(q.GroupBy, termFromProto(t))
	}
	for _, a := range r.GetAggregates() {
		q.Aggregates = append(q.Aggregates, query.Aggregate{Func: query.Func(a.GetFunction()), Term: termFromProto(a.GetTerm())})
	}
	for _, k := range r.GetOrderBy() {
		q.OrderBy = append(q.OrderBy, query.SortKey{Term: termFromProto(k.GetTerm()), Descending: k.GetDescending()})
	}
	return q
}

func termToProto(t query.Term) *tsdbpb.Term {
	return &tsdbpb.Term{Column: t.Column, BucketNs: int64(t.Bucket), Float32: t.Float32}
}

func termFromProto(t *tsdbpb.Term) query.Term {
	return query.Term{Column: t.GetColumn(), Bucket: time.Duration(t.GetBucketNs()), Float32: t.GetFloat32()}
}
