package client

import (
	"context"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Put writes a key of Store that is deleted when h is closed or expires. A later write without h
// detaches the key. Put returns the errors of CheckKeys.
func (h *Holder) Put(ctx context.Context, key string, value []byte) error {
	if err := h.CheckKeys(); err != nil {
		return err
	}
	_, err := h.client.Store().Put(ctx, &metasrvpb.PutRequest{Key: []byte(key), Value: value, Holder: h.id}, Once())
	return err
}

// OpPut is like Put, but returns an operation for a transaction.
func (h *Holder) OpPut(key string, value []byte) (*metasrvpb.TxnOp, error) {
	if err := h.CheckKeys(); err != nil {
		return nil, err
	}
	op := OpPut(key, value)
	op.GetPut().Holder = h.id
	return op, nil
}

// CheckKeys returns nil if requests to Store may name h. It returns the error of Valid, or
// metasrv.ErrClusterVersion while a member of an earlier release could store a permanent key.
func (h *Holder) CheckKeys() error {
	if !h.canHoldKeys.Load() {
		return metasrv.ErrClusterVersion.With("keys can expire only when all members are upgraded")
	}
	return h.Valid()
}

// HeldBy returns a condition that holds if the key exists and expires with h.
func HeldBy(key string, h *Holder) *metasrvpb.Compare {
	return &metasrvpb.Compare{Key: []byte(key), Target: &metasrvpb.Compare_Holder{Holder: h.id}}
}
