package bench

import (
	"context"
	"errors"
	"math/rand/v2"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// WriteBenchmark measures Store.Put or Store.Txn, which write random keys.
type WriteBenchmark struct {
	KeySpace
	// Txn writes each key in a transaction, which also reads the key if it exists.
	Txn bool
	// Sequential writes the keys in order rather than at random.
	Sequential bool
}

func (k *WriteBenchmark) buildWorkload(o *Options) (workload, error) {
	if err := k.validate(); err != nil {
		return workload{}, err
	}
	return workload{
		writeNotice: k.describeWrites(o),
		setUp:       func(ctx context.Context, c *client.Client) error { return k.checkOverwrite(ctx, c, o) },
		newClientOp: k.newClientOp,
		clean:       func(ctx context.Context, c *client.Client) ([]string, error) { return k.deleteKeys(ctx, c, o) },
		settings:    k.reportSettings(),
	}, nil
}

func putRequest(key, value []byte) proto.Message {
	return &metasrvpb.PutRequest{Key: key, Value: value}
}

func txnRequest(key, value []byte) proto.Message {
	put := &metasrvpb.TxnOp{Op: &metasrvpb.TxnOp_Put{Put: &metasrvpb.PutRequest{Key: key, Value: value}}}
	read := &metasrvpb.TxnOp{Op: &metasrvpb.TxnOp_Range{Range: &metasrvpb.RangeRequest{Key: key, KeysOnly: true}}}
	return &metasrvpb.TxnRequest{
		Compare: []*metasrvpb.Compare{{Key: key, Target: &metasrvpb.Compare_Exists{Exists: true}}},
		Success: []*metasrvpb.TxnOp{read, put},
		Failure: []*metasrvpb.TxnOp{put},
	}
}

func (k *WriteBenchmark) newClientOp(l *connPool, client int) loadgen.Op {
	method, request := metasrvpb.Store_Put_FullMethodName, putRequest
	if k.Txn {
		method, request = metasrvpb.Store_Txn_FullMethodName, txnRequest
	}
	random, names := newClientRand(client), k.keyGenerator()
	key := names.Append(nil, 0)
	template, err := newRequestTemplate(request(key, loadgen.RandomValue(k.ValueSize)), key)
	var resp loadgen.Response
	return func(_ context.Context, n uint64) error {
		if err != nil {
			return err
		}
		if !k.Sequential {
			n = random.Uint64()
		}
		key = names.Append(key[:0], n%k.Keys)
		return l.call(client, method, template.Fill(key), &resp)
	}
}

// RangeBenchmark measures Store.Range of one random key.
type RangeBenchmark struct {
	KeySpace
	// Fill populates the keys before the benchmark. If it is false, the keys must already exist.
	Fill bool
}

func (k *RangeBenchmark) buildWorkload(o *Options) (workload, error) {
	if err := k.validate(); err != nil {
		return workload{}, err
	}
	w := workload{
		newClientOp: func(l *connPool, client int) loadgen.Op { return k.newClientOp(o, l, client) },
		settings:    k.reportSettings(),
	}
	if k.Fill {
		w.writeNotice = k.describeWrites(o)
		w.setUp = func(ctx context.Context, c *client.Client) error { return k.writeAll(ctx, c, o) }
		w.clean = func(ctx context.Context, c *client.Client) ([]string, error) { return k.deleteKeys(ctx, c, o) }
	}
	return w, nil
}

func (k *RangeBenchmark) newClientOp(o *Options, l *connPool, client int) loadgen.Op {
	random, names := newClientRand(client), k.keyGenerator()
	key := names.Append(nil, 0)
	template, err := newRequestTemplate(&metasrvpb.RangeRequest{Header: o.readHeader(), Key: key}, key)
	var resp loadgen.Response
	return func(context.Context, uint64) error {
		if err != nil {
			return err
		}
		key = names.Append(key[:0], random.Uint64N(k.Keys))
		if err := l.call(client, metasrvpb.Store_Range_FullMethodName, template.Fill(key), &resp); err != nil {
			return err
		}
		if resp.Size < k.ValueSize {
			return errMissingKey
		}
		return nil
	}
}

var errMissingKey = errors.New("the key does not exist")

// newRequestTemplate encodes request as a template in which key can be substituted.
func newRequestTemplate(request proto.Message, key []byte) (*loadgen.RequestTemplate, error) {
	b, err := proto.Marshal(request)
	if err != nil {
		return nil, err
	}
	return loadgen.NewRequestTemplate(b, key)
}

// newClientRand returns a new random number generator for the given client index.
func newClientRand(client int) *rand.Rand {
	return rand.New(rand.NewPCG(rand.Uint64(), uint64(client)))
}
