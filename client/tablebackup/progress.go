package tablebackup

import (
	"context"
	"sync"

	"github.com/metasrv/metasrv/client"
)

// Progress says how far a backup, a restore or a verification is. It falls when work is repeated.
type Progress struct {
	// Done of Total regions are complete. A restore counts replicas.
	Done, Total int
	// Bytes were copied so far. TotalBytes is 0 for a backup, whose size is not known in advance.
	Bytes, TotalBytes uint64
}

// meter limits the rate of a job, and reports its progress.
type meter struct {
	limiter  client.CopyLimiter
	report   func(Progress)
	mu       sync.Mutex
	progress Progress
}

func newMeter(options Options) *meter {
	m := &meter{report: options.OnProgress}
	m.limiter.SetLimit(options.BytesPerSecond)
	return m
}

func (m *meter) update(change func(*Progress)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(&m.progress)
	if m.report != nil {
		m.report(m.progress)
	}
}

// plan begins a round.
func (m *meter) plan(total, done int, totalBytes, doneBytes uint64) {
	m.update(func(p *Progress) { *p = Progress{Done: done, Total: total, Bytes: doneBytes, TotalBytes: totalBytes} })
}

// count waits until the rate allows that many more bytes.
func (m *meter) count(ctx context.Context, bytes int) error {
	if err := m.limiter.Wait(ctx, bytes); err != nil {
		return err
	}
	m.update(func(p *Progress) { p.Bytes += uint64(bytes) })
	return nil
}

func (m *meter) complete() { m.update(func(p *Progress) { p.Done++ }) }
