package workload

import (
	"context"
	"fmt"
	"time"

	"github.com/metasrv/metasrv/cmd/metasrv/internal/linear"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// RecordFinalReads reads all data once more after fault injection has stopped, from the leader and
// from each member. It records the reads in the history, so that the later check detects lost
// writes. It returns an error if the cluster doesn't respond.
func RecordFinalReads(ctx context.Context, cfg *Config) error {
	w := cfg.newWorker(cfg.Workers + cfg.TableWorkers)
	for _, group := range cfg.Groups {
		call := linear.KVCall{Name: opRange, Group: group, Then: []linear.KVAction{{Slot: linear.AllSlots}}}
		if err := w.retry(ctx, func(ctx context.Context) error {
			_, revision, err := sendKVCall(ctx, cfg.Client, &call, &metasrvpb.RequestHeader{})
			w.maxRevision = max(w.maxRevision, revision)
			return err
		}); err != nil {
			return fmt.Errorf("read group %s: %w", group, err)
		}
		w.sendRead(ctx, call, cfg.Client, nil, &metasrvpb.RequestHeader{})
	}
	for _, name := range cfg.Tables {
		w.getTable(ctx, name)
	}
	for _, m := range cfg.Members {
		for _, group := range cfg.Groups {
			call := linear.KVCall{Name: opRange, Group: group, Then: []linear.KVAction{{Slot: linear.AllSlots}}}
			header := &metasrvpb.RequestHeader{MinRevision: w.maxRevision}
			if err := w.retry(ctx, func(ctx context.Context) error {
				_, _, err := sendKVCall(ctx, m.Conn, &call, header)
				return err
			}); err != nil {
				return fmt.Errorf("member %s has not reached revision %d: %w", m.ID, w.maxRevision, err)
			}
			w.sendRead(ctx, call, m.Conn, m.ProcessName, header)
		}
	}
	return nil
}

// retry calls try until it succeeds or ctx is done.
func (w *worker) retry(ctx context.Context, try func(context.Context) error) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, w.Timeout)
		err := try(attempt)
		cancel()
		if err == nil {
			return nil
		}
		if !sleep.For(ctx, 50*time.Millisecond) {
			return err
		}
	}
}
