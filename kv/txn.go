package kv

import (
	"errors"
	"fmt"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// ValidateTxn returns ErrInvalidArgument, naming the offending field, if cmd is invalid. Neither
// the success nor the failure branch may write a key twice, because the intended value would be
// ambiguous.
func ValidateTxn(cmd *storagepb.Txn) error {
	if len(cmd.Compares) > MaxTxnOps {
		return tooManyEntriesError("compare", len(cmd.Compares), MaxTxnOps)
	}
	for i, c := range cmd.Compares {
		if err := validateCompare(c); err != nil {
			return prefixErrorField(fmt.Sprintf("compare[%d]", i), err)
		}
	}
	if err := validateOps("success", cmd.Success); err != nil {
		return err
	}
	return validateOps("failure", cmd.Failure)
}

func validateOps(list string, ops []*storagepb.TxnOp) error {
	if len(ops) > MaxTxnOps {
		return tooManyEntriesError(list, len(ops), MaxTxnOps)
	}
	for i, op := range ops {
		if field, err := validateOp(op); err != nil {
			return prefixErrorField(fmt.Sprintf("%s[%d]%s", list, i, field), err)
		}
	}
	return validateWrites(list, ops)
}

// validateOp checks op. It also returns the field path of op's kind, such as ".put", for use in the
// error.
func validateOp(op *storagepb.TxnOp) (field string, err error) {
	switch op := op.GetOp().(type) {
	case *storagepb.TxnOp_Range:
		r := op.Range
		if r.GetLimit() < 0 {
			return ".range", metasrv.InvalidArgument("limit", "is %d", r.GetLimit())
		}
		return ".range", Range{Key: r.GetKey(), End: r.GetRangeEnd()}.Validate()
	case *storagepb.TxnOp_Put:
		return ".put", ValidatePair(op.Put.GetKey(), op.Put.GetValue())
	case *storagepb.TxnOp_DeleteRange:
		return ".delete_range", Range{Key: op.DeleteRange.GetKey(), End: op.DeleteRange.GetRangeEnd()}.Validate()
	}
	return "", metasrv.InvalidArgument("op", "is absent: say what to do, range, put or delete_range")
}

// validateWrites returns ErrInvalidArgument if ops put a key twice, or put and delete the same key.
// Deleting a key twice is allowed.
func validateWrites(list string, ops []*storagepb.TxnOp) error {
	type deletion struct {
		index    int
		from, to string
	}
	var deletions []deletion
	for i, op := range ops {
		if d := op.GetDeleteRange(); d != nil {
			from, to := Range{Key: d.Key, End: d.RangeEnd}.Bounds()
			deletions = append(deletions, deletion{i, from, to})
		}
	}
	puts := map[string]int{}
	for i, op := range ops {
		put := op.GetPut()
		if put == nil {
			continue
		}
		key := prefix + string(put.Key)
		if first, twice := puts[key]; twice {
			return duplicateKeyError(list, i, first)
		}
		puts[key] = i
		for _, d := range deletions {
			if d.from <= key && key < d.to {
				return duplicateKeyError(list, i, d.index)
			}
		}
	}
	return nil
}

func duplicateKeyError(list string, i, other int) error {
	return metasrv.InvalidArgument(fmt.Sprintf("%s[%d].put.key", list, i),
		"is also written by %s[%d]: a transaction writes no key twice", list, other)
}

// prefixErrorField prepends path to the request field that err names.
func prefixErrorField(path string, err error) error {
	e, ok := errors.AsType[*metasrv.Error](err)
	if !ok {
		return err
	}
	return metasrv.InvalidArgument(path+"."+e.Field, "%s", e.Message)
}

func applyTxn(tx state.Tx, cmd *storagepb.Txn) (*storagepb.TxnResult, error) {
	if err := ValidateTxn(cmd); err != nil {
		return nil, err
	}
	return executeTxn(tx, cmd)
}

// ReadTxn executes a read-only transaction against v.
func ReadTxn(v state.View, cmd *storagepb.Txn) (*storagepb.TxnResult, error) {
	if err := ValidateTxn(cmd); err != nil {
		return nil, err
	}
	return executeTxn(readOnlyTx{v}, cmd)
}

// ReadsOnly reports whether cmd contains no writes.
func ReadsOnly(cmd *storagepb.Txn) bool {
	for _, list := range [][]*storagepb.TxnOp{cmd.Success, cmd.Failure} {
		for _, op := range list {
			if _, reads := op.GetOp().(*storagepb.TxnOp_Range); !reads {
				return false
			}
		}
	}
	return true
}

// readOnlyTx adapts a View to the Tx interface. Writes panic.
type readOnlyTx struct{ state.View }

func (readOnlyTx) Put(key string, _ []byte) {
	panic("write of " + key + " in a transaction that only reads")
}
func (readOnlyTx) Delete(key string) {
	panic("deletion of " + key + " in a transaction that only reads")
}
func (readOnlyTx) Now() state.LeaderTime { return 0 }

// executeTxn evaluates the comparisons of cmd and runs its success or failure branch. The combined
// results are limited to MaxResultBytes.
func executeTxn(tx state.Tx, cmd *storagepb.Txn) (*storagepb.TxnResult, error) {
	result := &storagepb.TxnResult{Succeeded: true}
	for _, c := range cmd.Compares {
		ok, err := compareRange(tx, c)
		if err != nil {
			return nil, err
		}
		if !ok {
			result.Succeeded = false
			break
		}
	}
	list, ops := "success", cmd.Success
	if !result.Succeeded {
		list, ops = "failure", cmd.Failure
	}
	left := MaxResultBytes
	for i, op := range ops {
		r, err := executeOp(tx, op, left)
		if err != nil {
			return nil, wrapOpError(fmt.Sprintf("%s[%d]", list, i), err)
		}
		for _, pair := range r.Pairs {
			left -= len(pair.Key) + len(pair.Value)
		}
		result.Results = append(result.Results, r)
	}
	return result, nil
}

// wrapOpError adds path, which identifies the failed operation, to err. Errors other than
// *metasrv.Error are fatal to the member and are returned unchanged. So is ErrHolderNotFound.
func wrapOpError(path string, err error) error {
	if e, ok := errors.AsType[*metasrv.Error](err); ok && !errors.Is(err, metasrv.ErrHolderNotFound) {
		return metasrv.InvalidArgument(path, "%s; the operations of a transaction can return %d bytes together", e.Message, MaxResultBytes)
	}
	return err
}

// executeOp executes one operation. Its result may have at most limit bytes.
func executeOp(tx state.Tx, op *storagepb.TxnOp, limit int) (*storagepb.TxnOpResult, error) {
	switch op := op.GetOp().(type) {
	case *storagepb.TxnOp_Range:
		return readInTxn(tx, op.Range, limit)
	case *storagepb.TxnOp_Put:
		prev, err := writePair(tx, op.Put.Key, op.Put.Value, op.Put.Holder, op.Put.PrevKv)
		if err != nil || prev == nil {
			return &storagepb.TxnOpResult{}, err
		}
		if prev.size() > limit {
			return nil, metasrv.ErrTooLarge.With("the previous pair has %d bytes", prev.size())
		}
		return &storagepb.TxnOpResult{Pairs: []*storagepb.KvPair{prev.toProto()}}, nil
	default:
		d := op.(*storagepb.TxnOp_DeleteRange).DeleteRange
		deleted, prev, err := removeRange(tx, Range{Key: d.Key, End: d.RangeEnd}, d.PrevKv, limit)
		if err != nil {
			return nil, err
		}
		return &storagepb.TxnOpResult{Count: deleted, Pairs: prev}, nil
	}
}

func readInTxn(v state.View, op *storagepb.TxnRange, limit int) (*storagepb.TxnOpResult, error) {
	r := Range{Key: op.Key, End: op.RangeEnd}
	if op.CountOnly {
		return &storagepb.TxnOpResult{Count: Count(v, r)}, nil
	}
	// Pass at least 1 as MaxBytes, because 0 would disable the limit.
	pairs, more, err := Read(v, r, Options{Limit: op.Limit, KeysOnly: op.KeysOnly, MaxBytes: max(1, limit)})
	if err != nil {
		return nil, err
	}
	result := &storagepb.TxnOpResult{More: more, Count: int64(len(pairs))}
	for i := range pairs {
		result.Pairs = append(result.Pairs, pairs[i].toProto())
	}
	return result, nil
}
