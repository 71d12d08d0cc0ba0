package store

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/kv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Txn executes a transaction. A read-only transaction bypasses the raft log, like Range.
func (s *Service) Txn(ctx context.Context, req *metasrvpb.TxnRequest) (*metasrvpb.TxnResponse, error) {
	command := &storagepb.Txn{Compares: req.GetCompare()}
	var err error
	if command.Success, err = toStorageOps("success", req.GetSuccess()); err != nil {
		return nil, err
	}
	if command.Failure, err = toStorageOps("failure", req.GetFailure()); err != nil {
		return nil, err
	}
	if err := kv.ValidateTxn(command); err != nil {
		return nil, err
	}
	if kv.ReadsOnly(command) {
		return s.readTxn(ctx, req, command)
	}
	// Run the write admission check here, because the interceptors admit every Txn as a read.
	if err := s.member.AdmitWrite(req.GetHeader()); err != nil {
		return nil, err
	}
	result := &storagepb.TxnResult{}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_TXN, command, result)
	if err != nil {
		return nil, err
	}
	return txnResponse(h, req, result)
}

// responsesFieldNumber is the protobuf field number of TxnResponse.Responses.
const responsesFieldNumber = 3

// readTxn executes a read-only transaction. Its results count against the response memory budget.
func (s *Service) readTxn(ctx context.Context, req *metasrvpb.TxnRequest, command *storagepb.Txn) (*metasrvpb.TxnResponse, error) {
	view, err := s.member.ReadState(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	release, err := s.beginScanIfLarge(ctx, &view, txnReadRanges(command)...)
	if err != nil {
		return nil, err
	}
	defer release()
	result, err := kv.ReadTxn(view, command)
	if err != nil {
		return nil, err
	}
	resp, err := txnResponse(view.Header(), req, result)
	if err != nil {
		return nil, err
	}
	page := s.budget.NewPage(ctx, 0).WithScanRelease(release)
	defer page.Close()
	page.FieldNumber, page.TooLargeHint = responsesFieldNumber, "read fewer keys in one transaction"
	for _, r := range resp.GetResponses() {
		if err := page.Reserve(page.Size() + proto.Size(r)); err != nil { // reserve before Add copies r
			return nil, err
		}
		if err := page.Add(r); err != nil {
			return nil, err
		}
	}
	resp.Responses = nil
	page.AttachTo(resp)
	return resp, nil
}

// txnReadRanges returns the ranges that a transaction may read.
func txnReadRanges(command *storagepb.Txn) (ranges []kv.Range) {
	for _, c := range command.GetCompares() {
		ranges = append(ranges, kv.Range{Key: c.GetKey(), End: c.GetRangeEnd()})
	}
	for _, op := range slices.Concat(command.GetSuccess(), command.GetFailure()) {
		ranges = append(ranges, kv.Range{Key: op.GetRange().GetKey(), End: op.GetRange().GetRangeEnd()})
	}
	return ranges
}

// toStorageOps converts API operations to their raft log representation. It rejects fields that are
// not allowed in a transaction.
func toStorageOps(list string, ops []*metasrvpb.TxnOp) ([]*storagepb.TxnOp, error) {
	out := make([]*storagepb.TxnOp, len(ops))
	for i, op := range ops {
		path := func(field string) string { return fmt.Sprintf("%s[%d].%s", list, i, field) }
		out[i] = &storagepb.TxnOp{}
		switch op := op.GetOp().(type) {
		case *metasrvpb.TxnOp_Range:
			r := op.Range
			if r.GetHeader() != nil {
				return nil, nestedHeaderError(path("range.header"))
			}
			if r.GetPageBytes() != 0 {
				return nil, metasrv.InvalidArgument(path("range.page_bytes"), "can't be in a transaction; use limit")
			}
			out[i].Op = &storagepb.TxnOp_Range{Range: &storagepb.TxnRange{
				Key: r.GetKey(), RangeEnd: r.GetRangeEnd(), Limit: r.GetLimit(), KeysOnly: r.GetKeysOnly(), CountOnly: r.GetCountOnly(),
			}}
		case *metasrvpb.TxnOp_Put:
			if op.Put.GetHeader() != nil {
				return nil, nestedHeaderError(path("put.header"))
			}
			out[i].Op = &storagepb.TxnOp_Put{Put: &storagepb.Put{
				Key: op.Put.GetKey(), Value: op.Put.GetValue(), PrevKv: op.Put.GetPrevKv(), Holder: op.Put.GetHolder(),
			}}
		case *metasrvpb.TxnOp_DeleteRange:
			d := op.DeleteRange
			if d.GetHeader() != nil {
				return nil, nestedHeaderError(path("delete_range.header"))
			}
			out[i].Op = &storagepb.TxnOp_DeleteRange{DeleteRange: &storagepb.DeleteRange{
				Key: d.GetKey(), RangeEnd: d.GetRangeEnd(), PrevKv: d.GetPrevKv(),
			}}
		}
	}
	return out, nil
}

func nestedHeaderError(field string) error {
	return metasrv.InvalidArgument(field, "can't be in a transaction: the header of the whole request counts")
}

// txnResponse converts result to a TxnResponse. It takes the type of each entry from the matching
// operation in req.
func txnResponse(h *metasrvpb.ResponseHeader, req *metasrvpb.TxnRequest, result *storagepb.TxnResult) (*metasrvpb.TxnResponse, error) {
	ops := req.GetSuccess()
	if !result.GetSucceeded() {
		ops = req.GetFailure()
	}
	if len(ops) != len(result.GetResults()) {
		return nil, metasrv.InvalidArgument("header.request_id", "was used for another transaction: that one had %d operations, this one has %d",
			len(result.GetResults()), len(ops))
	}
	resp := &metasrvpb.TxnResponse{Header: h, Succeeded: result.GetSucceeded()}
	for i, r := range result.GetResults() {
		opResponse := &metasrvpb.TxnOpResponse{}
		switch ops[i].GetOp().(type) {
		case *metasrvpb.TxnOp_Range:
			opResponse.Response = &metasrvpb.TxnOpResponse_Range{Range: &metasrvpb.RangeResponse{
				Kvs: storedToKeyValues(r.GetPairs()), More: r.GetMore(), Count: r.GetCount(),
			}}
		case *metasrvpb.TxnOp_Put:
			opResponse.Response = &metasrvpb.TxnOpResponse_Put{Put: &metasrvpb.PutResponse{PrevKv: firstPair(r.GetPairs())}}
		case *metasrvpb.TxnOp_DeleteRange:
			opResponse.Response = &metasrvpb.TxnOpResponse_DeleteRange{DeleteRange: &metasrvpb.DeleteRangeResponse{
				Deleted: r.GetCount(), PrevKvs: storedToKeyValues(r.GetPairs()),
			}}
		}
		resp.Responses = append(resp.Responses, opResponse)
	}
	return resp, nil
}
