package replicated

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
)

// savedWrite is a log entry for operators. A retried write may occur twice, with the same id.
type savedWrite struct {
	Epoch    uint64    `json:"epoch"`
	Sequence uint64    `json:"sequence"`
	Time     time.Time `json:"time"`
	WriteID  []byte    `json:"write_id"`
	Key      []byte    `json:"key"`
	Value    []byte    `json:"value"`
}

// SaveRollback implements datanode.RollbackReplica. If the log lacks the position, it saves the
// snapshot, and the entries after that.
func (r *replica) SaveRollback(_ context.Context, after datanode.Position, dir string) error {
	r.mu.RLock()
	defer r.mu.RUnlock()
	r.filesMu.Lock()
	defer r.filesMu.Unlock()
	has, err := r.log.has(after)
	if err == nil && !has {
		after.Seq, err = r.snapshotSeq, os.Link(r.snapshotPath(), filepath.Join(dir, snapshotFile))
	}
	if err != nil {
		return err
	}
	return datanode.WriteRollbackLog(dir, func(w io.Writer) error { return r.encodeWrites(after.Seq, json.NewEncoder(w)) })
}

// encodeWrites encodes the writes after entry seq.
func (r *replica) encodeWrites(seq uint64, encoder *json.Encoder) error {
	for last := r.LogEnd().Seq; seq < last; {
		_, entries, err := r.log.read(seq, last, batchBytes)
		for _, e := range entries {
			if seq++; e.GetSchema() == nil {
				err = cmp.Or(err, encoder.Encode(savedWrite{e.GetEpoch(), seq, time.UnixMilli(e.GetTimeMs()).UTC(), e.GetWriteId(), e.GetKey(), e.GetValue()}))
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}
