package store

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/metasrv/metasrv/client/datanode"
)

// rollbackReadBytes is how much of the log SaveRollback reads at a time.
const rollbackReadBytes = 1 << 20

// SaveRollback writes the log records after a position into the folder dir, as writes.jsonl. If the
// log lacks that position or doesn't reach back that far, it saves a copy of the replica's file
// instead.
func (r *Replica) SaveRollback(ctx context.Context, after Position, dir string) error {
	common, err := r.LastCommonPosition(ctx, after)
	if err != nil {
		return err
	}
	if common != after || common.Seq+1 < r.State().LogFirst {
		return r.copyInto(ctx, dir)
	}
	return datanode.WriteRollbackLog(dir, func(w io.Writer) error { return r.encodeLog(ctx, common.Seq+1, w) })
}

func (r *Replica) copyInto(ctx context.Context, dir string) error {
	if err := r.store.folder.CheckRoomForCopy(r.Size()); err != nil {
		return err
	}
	path, err := r.readableSnapshot(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(path) }() // it is left only after a failure
	return os.Rename(path, filepath.Join(dir, fileName(r.region, r.id)))
}

// readableSnapshot is Snapshot for operators, who can't unpack values with SQLite's tools. A failed
// conversion must not keep the replica from following its leader.
func (r *Replica) readableSnapshot(ctx context.Context) (path string, err error) {
	if r.IsChunked() {
		if path, err = r.unchunkedSnapshot(ctx); err == nil {
			return path, nil
		}
		r.store.logger.Warn("the copy in the rollback folder stays chunked", "region_id", r.region, "error", err)
	}
	return r.Snapshot(ctx)
}

// encodeLog writes a line of JSON for each record from next on.
func (r *Replica) encodeLog(ctx context.Context, next uint64, w io.Writer) error {
	for next <= r.State().StoredSeq {
		records, _, err := r.ReadLog(ctx, next, rollbackReadBytes)
		if len(records) == 0 {
			return cmp.Or(err, fmt.Errorf("the log lacks record %d", next))
		}
		for _, record := range records {
			if IsEmpty(record.GetRows()) {
				continue
			}
			line, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(DenseRecord(record))
			if err != nil {
				return err
			}
			if _, err := w.Write(append(line, '\n')); err != nil {
				return err
			}
		}
		next += uint64(len(records))
	}
	return nil
}
