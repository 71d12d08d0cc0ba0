package workload

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metasrv/internal/linear"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// slotKey returns the store key for the given slot of a key group.
func slotKey(group string, slot int) []byte { return []byte(group + "/" + strconv.Itoa(slot)) }

func groupKeyRange(group string) (from, to []byte) { return []byte(group + "/"), []byte(group + "0") }

// sendKVCall executes call as a single RPC on conn. It returns the response and its revision.
func sendKVCall(ctx context.Context, conn grpc.ClientConnInterface, call *linear.KVCall, header *metasrvpb.RequestHeader) (linear.KVResponse, uint64, error) {
	store, first := metasrvpb.NewStoreClient(conn), call.Then[0]
	from, to := slotKeyRange(call.Group, first.Slot)
	switch call.Name {
	case opGet, opRange:
		r, err := store.Range(ctx, &metasrvpb.RangeRequest{Header: header, Key: from, RangeEnd: to})
		return responseFromPairs(call, r.GetKvs()...), r.GetHeader().GetRevision(), err
	case opPut:
		r, err := store.Put(ctx, &metasrvpb.PutRequest{Header: header, Key: from, Value: []byte(first.Value), PrevKv: !first.Blind}, client.Once())
		return responseFromPairs(call, r.GetPrevKv()), r.GetHeader().GetRevision(), err
	case opDeleteRange:
		r, err := store.DeleteRange(ctx, &metasrvpb.DeleteRangeRequest{Header: header, Key: from, RangeEnd: to, PrevKv: true})
		if err == nil && int(r.GetDeleted()) != len(r.GetPrevKvs()) {
			panic(fmt.Sprintf("deleted %d keys and returned %d", r.GetDeleted(), len(r.GetPrevKvs())))
		}
		return responseFromPairs(call, r.GetPrevKvs()...), r.GetHeader().GetRevision(), err
	case opMoveValue:
		r, err := store.MoveValue(ctx, &metasrvpb.MoveValueRequest{Header: header, FromKey: from, ToKey: slotKey(call.Group, first.To)})
		return responseFromPairs(call, r.GetKv()), r.GetHeader().GetRevision(), err
	case opCompareAndPut:
		return sendCompareAndPut(ctx, store, call, header)
	case opTxn:
		return sendTxn(ctx, store, call, header)
	}
	return sendBatch(ctx, store, call, header)
}

func sendCompareAndPut(ctx context.Context, store metasrvpb.StoreClient, call *linear.KVCall, header *metasrvpb.RequestHeader) (linear.KVResponse, uint64, error) {
	put := call.Then[0]
	r, err := store.CompareAndPut(ctx, &metasrvpb.CompareAndPutRequest{
		Header: header, Key: slotKey(call.Group, put.Slot), Expect: []byte(call.Compare[0].Value), Value: []byte(put.Value),
	})
	result := responseFromPairs(call)
	if !r.GetSuccess() {
		result = responseFromPairs(call, r.GetPrevKv())
		result.Else = true
	}
	return result, r.GetHeader().GetRevision(), err
}

func sendBatch(ctx context.Context, store metasrvpb.StoreClient, call *linear.KVCall, header *metasrvpb.RequestHeader) (linear.KVResponse, uint64, error) {
	var keys [][]byte
	var pairs []*metasrvpb.KeyValue
	for _, a := range call.Then {
		keys = append(keys, slotKey(call.Group, a.Slot))
		pairs = append(pairs, &metasrvpb.KeyValue{Key: slotKey(call.Group, a.Slot), Value: []byte(a.Value)})
	}
	switch call.Name {
	case opBatchGet:
		r, err := store.BatchGet(ctx, &metasrvpb.BatchGetRequest{Header: header, Keys: keys})
		return responseFromPairs(call, r.GetKvs()...), r.GetHeader().GetRevision(), err
	case opBatchPut:
		r, err := store.BatchPut(ctx, &metasrvpb.BatchPutRequest{Header: header, Kvs: pairs, PrevKv: !call.Then[0].Blind}, client.Once())
		return responseFromPairs(call, r.GetPrevKvs()...), r.GetHeader().GetRevision(), err
	case opBatchDelete:
		r, err := store.BatchDelete(ctx, &metasrvpb.BatchDeleteRequest{Header: header, Keys: keys, PrevKv: true})
		return responseFromPairs(call, r.GetPrevKvs()...), r.GetHeader().GetRevision(), err
	}
	panic("no request is called " + call.Name)
}

func slotKeyRange(group string, slot int) (from, to []byte) {
	if slot == linear.AllSlots {
		return groupKeyRange(group)
	}
	return slotKey(group, slot), nil
}

// responseFromPairs builds the model response for call's Then branch. It assigns each returned pair
// to the action that covers its key.
func responseFromPairs(call *linear.KVCall, pairs ...*metasrvpb.KeyValue) linear.KVResponse {
	var result linear.KVResponse
	for _, a := range call.Then {
		own := pairsToState(call.Group, pairs)
		for slot := range own {
			if slot != a.Slot && a.Slot != linear.AllSlots && (!a.Move || slot != a.To) {
				own[slot] = ""
			}
		}
		result.Found = append(result.Found, own)
	}
	return result
}

// pairsToState converts the pairs of the given key group to a KVState.
func pairsToState(group string, pairs []*metasrvpb.KeyValue) linear.KVState {
	var s linear.KVState
	for _, pair := range pairs {
		for slot := range s {
			if pair != nil && bytes.Equal(pair.GetKey(), slotKey(group, slot)) {
				s[slot] = string(pair.GetValue())
			}
		}
	}
	return s
}

// errOutcomeUnknown means that the operation may or may not have been executed.
var errOutcomeUnknown = errors.New("outcome unknown")

// errRefused means that the cluster rejected the operation, so it definitely has no effect.
var errRefused = errors.New("refused")

// isDefiniteFailure reports whether err guarantees that the request has no effect. It panics on
// ErrInvalidArgument, which indicates a bug in the workload.
func isDefiniteFailure(err error) bool {
	switch client.Reason(err) {
	case metasrv.ErrInvalidArgument.Reason:
		panic(err)
	case metasrv.ErrOutcomeUnknown.Reason, metasrv.ErrInternal.Reason:
		return false
	case "":
		return errors.Is(err, errRefused)
	}
	return !errors.Is(err, errOutcomeUnknown)
}

// classifyClientError maps an error of the client library to errOutcomeUnknown or errRefused.
func classifyClientError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, metasrv.ErrOutcomeUnknown):
		return errOutcomeUnknown
	case errors.Is(err, metasrv.ErrInvalidArgument):
		panic(err)
	}
	return errRefused
}
