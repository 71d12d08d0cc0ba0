package replicated

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
)

// loadBytes is the size at which a call of Load takes no more rows.
const loadBytes = 4 << 20

// slot is one of the two machines of a replica. A copy is made in the unused slot, and then the
// header switches to it. So an interrupted copy leaves the old state.
type slot uint32

const firstSlot slot = 1

func (s slot) other() slot { return 3 - s }

func (s slot) dirName() string { return fmt.Sprint("machine-", s) }

func machineName(id sharedlog.ID, s slot) string {
	return fmt.Sprintf("%d-%d-%d.%d", id.Region.Table(), id.Region.Number(), id.Replica, s)
}

// openMachine is a DiskMachine that stays open while it has users.
type openMachine struct {
	DiskMachine
	slot slot
	// ctx ends when the users must stop. Each holds the read lock of users.
	ctx    context.Context
	cancel context.CancelCauseFunc
	users  sync.RWMutex
	closed bool
	// failedMove is set if the machine can't leave its damaged engine.
	failedMove atomic.Pointer[failedMove]
}

// acquire reports whether the caller may use the machine until release.
func (m *openMachine) acquire() bool {
	if m == nil || !m.users.TryRLock() {
		return false
	}
	if m.ctx.Err() != nil {
		m.release()
		return false
	}
	return true
}

func (m *openMachine) release() { m.users.RUnlock() }

// use calls fn unless the machine is closed.
func (m *openMachine) use(fn func() error) error {
	if !m.acquire() {
		return errClosed
	}
	defer m.release()
	return fn()
}

// close can be repeated. m may be nil.
func (m *openMachine) close() error {
	if m == nil {
		return nil
	}
	m.cancel(errClosed)
	m.users.Lock()
	defer m.users.Unlock()
	if m.closed {
		return nil
	}
	m.closed = true
	return closeIfCloser(m.DiskMachine)
}

// view is a Snapshot with the progress that belongs to it.
type view struct {
	*frozenProgress
	b        *diskBackend
	machine  *openMachine
	snapshot Snapshot
}

// view returns the current state. The caller must close it.
func (b *diskBackend) view() (*view, error) {
	b.r.mu.RLock()
	defer b.r.mu.RUnlock()
	m := b.machine.Load()
	if !m.acquire() {
		return nil, errClosed
	}
	snapshot, err := m.Snapshot()
	if err != nil {
		m.release()
		return nil, b.r.failRead(fmt.Errorf("DiskMachine.Snapshot: %w", err))
	}
	return &view{b.r.current.Load(), b, m, snapshot}, nil
}

func (v *view) close() {
	defer v.machine.release()
	if err := v.snapshot.Close(); err != nil {
		v.b.r.logger.Warn("a snapshot of the engine was not closed", "error", err)
	}
}

func (v *view) scan(start, end string, yield func(string, []byte) bool) error {
	return v.b.r.guard("Scan", func() error {
		err := v.snapshot.Scan(start, end, func(key string, value []byte) bool { return v.machine.ctx.Err() == nil && yield(key, value) })
		if err != nil {
			return v.b.r.failRead(fmt.Errorf("Snapshot.Scan: %w", err))
		}
		return context.Cause(v.machine.ctx)
	})
}

// copyRows calls use with batches of the rows whose keys pass keep. A batch may be empty.
func (v *view) copyRows(keep func(key string) bool, use func([]Row) error) (err error) {
	const rowOverhead = 64
	var rows []Row
	var scanned int64
	flush := func() error {
		batch := rows
		rows = nil
		scanned = 0
		return use(batch)
	}
	scanErr := v.scan("", "", func(key string, value []byte) bool {
		if keep(key) {
			rows = append(rows, Row{key, bytes.Clone(value)})
		}
		if scanned += int64(len(key) + len(value) + rowOverhead); scanned >= loadBytes {
			err = flush()
		}
		return err == nil
	})
	if err != nil || scanErr != nil {
		return cmp.Or(err, scanErr)
	}
	return flush()
}

func everyKey(string) bool { return true }
