package main

import (
	"bytes"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/replicated"
)

// machine has the rows of one replica.
type machine struct {
	engine *engine
	dir    string
	keyspace
	// garbageBytes is stored with the position, so that a restart doesn't forget it.
	garbageBytes *atomic.Uint64
}

func (m machine) get(from pebble.Reader, key []byte) ([]byte, error) {
	value, closer, err := from.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("%w: %w", replicated.ErrEngineFailed, m.engine.checkRead(err))
	}
	return bytes.Clone(value), closer.Close()
}

func (m machine) Applied() (p datanode.Position, err error) {
	value, err := m.get(m.engine.db, m.position())
	if value == nil {
		return p, err
	}
	garbageBytes := m.Size() // release 0.4.0 has stored no count
	if count, err := fmt.Sscan(string(value), &p.Epoch, &p.Seq, &garbageBytes); count < 2 {
		return p, err
	}
	m.garbageBytes.CompareAndSwap(0, garbageBytes)
	return p, nil
}

func (m machine) Apply(b replicated.Batch) (err error) {
	batch := m.engine.db.NewIndexedBatch() // a compare-and-set must see the writes before it
	for i := 0; i < len(b.Writes) && err == nil; i++ {
		err = m.write(batch, &b.Writes[i])
	}
	if err == nil {
		err = batch.Set(m.position(), fmt.Append(nil, b.Position.Epoch, b.Position.Seq, m.garbageBytes.Load()), nil)
	}
	if err == nil {
		err = batch.Commit(pebble.NoSync)
	}
	return errors.Join(err, batch.Close())
}

// separator never occurs in text. A value of the form separator OLD separator NEW is a
// compare-and-set. Any other value is stored, and an empty one deletes the key.
const separator = "\xff"

func (m machine) write(batch *pebble.Batch, w *replicated.Write) error {
	key, value := m.row(w.Key), w.Value
	if command, ok := bytes.CutPrefix(value, []byte(separator)); ok {
		expected, next, complete := bytes.Cut(command, []byte(separator))
		if current, err := m.get(batch, key); err != nil || !complete || !bytes.Equal(current, expected) {
			w.Refusal = replicated.WithCode("conflict", fmt.Errorf("the value is %.100q", current))
			return err
		}
		value = next
	}
	if m.engine.Damage() == nil { // the read could be slow
		m.garbageBytes.Add(m.engine.garbage.estimate(batch, key, len(value) == 0))
	}
	if len(value) == 0 {
		return batch.Delete(key, nil)
	}
	return batch.Set(key, value, nil)
}

// Query returns the value of a key. The query "sleep DURATION" waits first, as a slow query does.
func (m machine) Query(read replicated.Read) ([]byte, error) {
	if text, ok := bytes.CutPrefix(read.Query, []byte("sleep ")); ok {
		delay, _ := time.ParseDuration(string(text)) // any other query is a get
		select {
		case <-time.After(delay):
		case <-read.Context.Done():
			return nil, read.Context.Err()
		}
	}
	return m.get(m.engine.db, m.row(read.Key))
}

func (m machine) Size() uint64 { return m.engine.size(m.position(), m.end()) }
