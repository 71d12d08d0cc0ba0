package replicated

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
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

// savedRow is a row of an engine, which precedes the writes.
type savedRow struct {
	Key []byte `json:"key"`
	Row []byte `json:"row"`
}

// SaveRollback implements datanode.RollbackReplica. If the log lacks the position, it saves the
// state, and the entries after that.
func (r *replica) SaveRollback(_ context.Context, after datanode.Position, dir string) error {
	r.keepForReader(r, r.log.Start().Seq)
	defer r.forgetReader(r)
	return datanode.WriteRollbackLog(dir, func(w io.Writer) (err error) {
		encoder := json.NewEncoder(w)
		if !r.log.Has(after) {
			saveRow := func(key string, value []byte) error { return encoder.Encode(savedRow{[]byte(key), value}) }
			if after.Seq, err = r.backend.saveState(dir, saveRow); err != nil {
				return err
			}
		}
		return r.encodeWrites(after.Seq, encoder)
	})
}

// encodeWrites encodes the writes after entry seq.
func (r *replica) encodeWrites(seq uint64, encoder *json.Encoder) error {
	for last := r.LogEnd().Seq; seq < last; {
		_, entries, err := r.readLog(seq, last, batchBytes)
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

// saveWritesFrom makes a rollback folder with at least the entries from seq on.
func (r *replica) saveWritesFrom(seq uint64) error {
	after, _ := r.log.Position(seq - 1) // without that entry, the whole state is saved
	return r.s.storage.folder.WriteRollback(r.s.node.State(r.info.Region), after, func(dir string) error { return r.SaveRollback(r.ctx, after, dir) })
}
