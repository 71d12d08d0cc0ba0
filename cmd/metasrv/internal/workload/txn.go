package workload

import (
	"context"

	"github.com/metasrv/metasrv/cmd/metasrv/internal/linear"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// sendTxn executes call as a Txn RPC. It returns the response and its revision.
func sendTxn(ctx context.Context, store metasrvpb.StoreClient, call *linear.KVCall, header *metasrvpb.RequestHeader) (linear.KVResponse, uint64, error) {
	request := &metasrvpb.TxnRequest{Header: header, Success: txnOps(call.Group, call.Then), Failure: txnOps(call.Group, call.Else)}
	for _, c := range call.Compare {
		request.Compare = append(request.Compare, compareToProto(call.Group, c))
	}
	r, err := store.Txn(ctx, request)
	if err != nil {
		return linear.KVResponse{}, 0, err
	}
	result := linear.KVResponse{Else: !r.GetSucceeded()}
	for _, response := range r.GetResponses() {
		var pairs []*metasrvpb.KeyValue
		switch response := response.GetResponse().(type) {
		case *metasrvpb.TxnOpResponse_Range:
			pairs = response.Range.GetKvs()
		case *metasrvpb.TxnOpResponse_Put:
			pairs = append(pairs, response.Put.GetPrevKv())
		case *metasrvpb.TxnOpResponse_DeleteRange:
			pairs = response.DeleteRange.GetPrevKvs()
		}
		result.Found = append(result.Found, pairsToState(call.Group, pairs))
	}
	return result, r.GetHeader().GetRevision(), nil
}

func compareToProto(group string, c linear.KVCondition) *metasrvpb.Compare {
	from, to := slotKeyRange(group, c.Slot)
	compare := &metasrvpb.Compare{Key: from, RangeEnd: to, Target: &metasrvpb.Compare_Value{Value: []byte(c.Value)}}
	switch {
	case c.Value == "":
		compare.Target = &metasrvpb.Compare_Exists{Exists: c.Not}
	case c.Not:
		compare.Operator = metasrvpb.CompareOperator_COMPARE_OPERATOR_NOT_EQUAL
	}
	return compare
}

func txnOps(group string, actions []linear.KVAction) []*metasrvpb.TxnOp {
	var ops []*metasrvpb.TxnOp
	for _, a := range actions {
		from, to := slotKeyRange(group, a.Slot)
		switch {
		case a.Put:
			ops = append(ops, &metasrvpb.TxnOp{Op: &metasrvpb.TxnOp_Put{Put: &metasrvpb.PutRequest{Key: from, Value: []byte(a.Value), PrevKv: !a.Blind}}})
		case a.Delete:
			ops = append(ops, &metasrvpb.TxnOp{Op: &metasrvpb.TxnOp_DeleteRange{DeleteRange: &metasrvpb.DeleteRangeRequest{Key: from, RangeEnd: to, PrevKv: true}}})
		default:
			ops = append(ops, &metasrvpb.TxnOp{Op: &metasrvpb.TxnOp_Range{Range: &metasrvpb.RangeRequest{Key: from, RangeEnd: to}}})
		}
	}
	return ops
}
