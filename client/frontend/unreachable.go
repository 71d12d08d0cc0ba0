package frontend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	defaultConnectTimeout = 2 * time.Second
	// reconnectTimeout replaces Config.ConnectTimeout for a datanode that an earlier creation could
	// not reach.
	reconnectTimeout = 200 * time.Millisecond
	// unreachableMemory limits how long such a datanode is remembered, because its address may
	// change.
	unreachableMemory = time.Minute
)

var errUnreachable = errors.New("can't be reached")

// nodeErrors has the datanodes that can't create replicas, with the reasons.
type nodeErrors map[uint64]error

func (e nodeErrors) Unwrap() (errs []error) {
	for _, id := range slices.Sorted(maps.Keys(e)) {
		errs = append(errs, e[id])
	}
	return errs
}

func (e nodeErrors) Error() string {
	var texts []string
	for _, err := range e.Unwrap() {
		texts = append(texts, err.Error())
	}
	return strings.Join(texts, "; ")
}

func (e nodeErrors) appendTo(err error) error {
	if len(e) == 0 {
		return err
	}
	return fmt.Errorf("%w; %w", err, e)
}

// forgetReachable removes the datanodes that were unreachable, and are not in still.
func (e nodeErrors) forgetReachable(still nodeErrors) {
	maps.DeleteFunc(e, func(id uint64, err error) bool { return errors.Is(err, errUnreachable) && still[id] == nil })
}

// stillUnreachable pings the datanodes that earlier creations could not reach.
func (f *Frontend) stillUnreachable(ctx context.Context) nodeErrors {
	f.mu.Lock()
	if time.Since(f.unreachableSince) > unreachableMemory {
		f.unreachable, f.unreachableSince = map[uint64]*metasrvpb.Peer{}, time.Now()
	}
	peers := slices.Collect(maps.Values(f.unreachable))
	f.mu.Unlock()
	return f.findUnreachable(ctx, peers, reconnectTimeout)
}

// findUnreachable pings peers at the same time, and returns those that don't respond in time.
func (f *Frontend) findUnreachable(ctx context.Context, peers []*metasrvpb.Peer, timeout time.Duration) nodeErrors {
	found := nodeErrors{}
	if f.cfg.Pinger == nil {
		return found
	}
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var pings sync.WaitGroup
	for _, p := range peers {
		pings.Go(func() {
			err := f.awaitPing(limited, p)
			f.mu.Lock()
			defer f.mu.Unlock()
			delete(f.unreachable, p.GetId())
			if err != nil && ctx.Err() == nil {
				f.unreachable[p.GetId()] = p
				found[p.GetId()] = fmt.Errorf("datanode %d %w at %s: %w", p.GetId(), errUnreachable, p.GetAddr(), err)
			}
		})
	}
	pings.Wait()
	return found
}

// awaitPing pings a datanode until it responds or ctx is done. It returns the first error.
func (f *Frontend) awaitPing(ctx context.Context, to *metasrvpb.Peer) (first error) {
	for {
		err := f.cfg.Pinger.Ping(ctx, to)
		if err == nil {
			return nil
		}
		if first = cmp.Or(first, err); !sleep.For(ctx, reconnectTimeout/2) {
			return first
		}
	}
}
