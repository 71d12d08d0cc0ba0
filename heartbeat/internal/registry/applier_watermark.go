package registry

import (
	"encoding/binary"
	"fmt"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/succession"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// WatermarksMinVersion is the command version that introduced STORE_WATERMARKS.
const WatermarksMinVersion = 5

// storeWatermarks applies the STORE_WATERMARKS command.
func storeWatermarks(tx state.Tx, cmd *storagepb.StoreWatermarks) (*emptypb.Empty, error) {
	for _, record := range cmd.Nodes {
		switch id := metasrv.NodeID(record.NodeId); {
		case EncodedNode(tx, id) == nil:
		case HasNoWatermarks(record):
			tx.Delete(watermarksKey(id))
		default:
			tx.Put(watermarksKey(id), state.Encode(record))
		}
	}
	return &emptypb.Empty{}, nil
}

// HasNoWatermarks reports whether r has nothing worth storing.
func HasNoWatermarks(r *storagepb.WatermarksRecord) bool {
	return len(r.Replicas) == 0 && r.Group == nil && r.RestoredStorage == nil
}

// deleteWatermarks deletes the watermarks of all nodes.
func deleteWatermarks(tx state.Tx) {
	var keys []string
	for key := range tx.Ascend(watermarksPrefix, watermarksKeyRangeEnd) {
		keys = append(keys, key)
	}
	for _, key := range keys {
		tx.Delete(key)
	}
}

// ReadWatermarks returns the stored watermarks of a node, which may be empty.
func ReadWatermarks(v state.View, id metasrv.NodeID) (*storagepb.WatermarksRecord, error) {
	value, _ := v.Get(watermarksKey(id))
	record := &storagepb.WatermarksRecord{}
	if err := state.Decode(value, record); err != nil {
		return nil, fmt.Errorf("watermarks of node %d: %w", id, err)
	}
	return record, nil
}

// WatermarksIncarnation returns WatermarksRecord.incarnation. It reads only the start of the
// record, because a new metasrv leader asks for all nodes at once.
func WatermarksIncarnation(v state.View, id metasrv.NodeID) uint64 {
	const incarnationField, maxHeadBytes = 2, 2 * (1 + binary.MaxVarintLen64)
	value, _ := v.Get(watermarksKey(id))
	incarnation, _ := state.Field(value[:min(len(value), maxHeadBytes)], incarnationField)
	return incarnation
}

// IsGivenUp reports whether w is from before an election that has accepted the loss of writes. A
// follower learns of that election before it discards them.
func IsGivenUp(w succession.Watermark, recoveredEpoch uint64) bool {
	reached, _ := w.State()
	return reached.Log.Epoch < recoveredEpoch && (reached.Epoch < recoveredEpoch || !reached.Leads)
}

// EncodeWatermark returns the stored form of a replica's watermark.
func EncodeWatermark(replica metasrv.ReplicaID, w succession.Watermark) *storagepb.Watermark {
	p, rolledBack := w.State()
	return &storagepb.Watermark{
		ReplicaId: uint64(replica), LeaderEpoch: p.Epoch, LogEpoch: p.Log.Epoch, LogSequence: p.Log.Sequence,
		Leads: p.Leads, HasRows: p.HasRows, RolledBack: rolledBack,
	}
}

// DecodeWatermark is the inverse of EncodeWatermark.
func DecodeWatermark(w *storagepb.Watermark) succession.Watermark {
	log := succession.LogPosition{Epoch: w.LogEpoch, Sequence: w.LogSequence}
	return succession.NewWatermark(succession.Progress{Epoch: w.LeaderEpoch, Leads: w.Leads, Log: log, HasRows: w.HasRows}, w.RolledBack)
}
