package heartbeat

import (
	"encoding/binary"
	"fmt"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// watermarksMinVersion is the command version that introduced STORE_WATERMARKS.
const watermarksMinVersion = 5

// storeWatermarks applies the STORE_WATERMARKS command.
func storeWatermarks(tx state.Tx, cmd *storagepb.StoreWatermarks) (*emptypb.Empty, error) {
	for _, record := range cmd.Nodes {
		switch id := metasrv.NodeID(record.NodeId); {
		case EncodedNode(tx, id) == nil:
		case hasNoWatermarks(record):
			tx.Delete(watermarksKey(id))
		default:
			tx.Put(watermarksKey(id), state.Encode(record))
		}
	}
	return &emptypb.Empty{}, nil
}

func hasNoWatermarks(r *storagepb.WatermarksRecord) bool {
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

// readWatermarks returns the stored watermarks of a node, which may be empty.
func readWatermarks(v state.View, id metasrv.NodeID) (*storagepb.WatermarksRecord, error) {
	value, _ := v.Get(watermarksKey(id))
	record := &storagepb.WatermarksRecord{}
	if err := state.Decode(value, record); err != nil {
		return nil, fmt.Errorf("watermarks of node %d: %w", id, err)
	}
	return record, nil
}

// watermarksIncarnation returns WatermarksRecord.incarnation. It reads only the start of the
// record, because a new metasrv leader asks for all nodes at once.
func watermarksIncarnation(v state.View, id metasrv.NodeID) uint64 {
	const incarnationField, maxHeadBytes = 2, 2 * (1 + binary.MaxVarintLen64)
	value, _ := v.Get(watermarksKey(id))
	incarnation, _ := state.Field(value[:min(len(value), maxHeadBytes)], incarnationField)
	return incarnation
}
