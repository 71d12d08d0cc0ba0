package disputed

import (
	"bytes"
	"encoding/gob"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/replicated"
)

// Engine is a replicated.Engine in memory. Sync writes it to one file, so a crash loses all later
// batches.
type Engine struct {
	release Release
	file    string

	mu     sync.Mutex
	states map[string]*state // by the name of the machine
}

// state is the data of one machine.
type state struct {
	Position datanode.Position
	Rows     rows
}

// OpenEngine is the constructor for replicated.RunEngine.
func (r Release) OpenEngine(dir string) (*Engine, error) {
	e := &Engine{release: r, file: filepath.Join(dir, "states"), states: map[string]*state{}}
	saved, err := os.ReadFile(e.file)
	if errors.Is(err, fs.ErrNotExist) {
		return e, nil
	}
	if err != nil {
		return nil, err
	}
	return e, gob.NewDecoder(bytes.NewReader(saved)).Decode(&e.states)
}

// KeysAreIndependent implements replicated.SplittableEngine.
func (*Engine) KeysAreIndependent() {}

// Open implements replicated.Engine.
func (e *Engine) Open(info replicated.MachineInfo) (replicated.DiskMachine, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.states[info.Name] == nil {
		e.states[info.Name] = &state{Rows: rows{}}
	}
	return diskMachine{e, e.states[info.Name]}, nil
}

// Drop implements replicated.Engine.
func (e *Engine) Drop(name string) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.states, name)
	return nil
}

// Sync implements replicated.Engine.
func (e *Engine) Sync() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	var encoded bytes.Buffer
	if err := gob.NewEncoder(&encoded).Encode(e.states); err != nil {
		return err
	}
	return datanode.WriteFile(e.file, encoded.Bytes())
}

type diskMachine struct {
	engine *Engine
	*state
}

func (m diskMachine) Applied() (datanode.Position, error) { return m.Position, nil }

func (m diskMachine) Size() uint64 { return 0 }

func (m diskMachine) Query(read replicated.Read) ([]byte, error) {
	sleepIfAsked(read.Query)
	return []byte(m.Rows[read.Key]), nil
}

func (m diskMachine) Apply(batch replicated.Batch) error {
	m.engine.mu.Lock()
	defer m.engine.mu.Unlock()
	for i, write := range batch.Writes {
		batch.Writes[i].Refusal = m.Rows.apply(m.engine.release.rules(batch.DataVersion), write.Key, string(write.Value))
	}
	m.Position = batch.Position
	return nil
}

func (m diskMachine) Load(loaded []replicated.Row) error {
	m.engine.mu.Lock()
	defer m.engine.mu.Unlock()
	for _, row := range loaded {
		m.Rows[row.Key] = string(row.Value)
	}
	return nil
}

func (m diskMachine) Snapshot() (replicated.Snapshot, error) {
	return frozenRows{maps.Clone(m.Rows)}, nil
}

type frozenRows struct{ rows }

func (frozenRows) Close() error { return nil }
