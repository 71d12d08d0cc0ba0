package bench

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// WatchBenchmark benchmarks the latency from a write to its watch event. Each client writes its own
// key, so KeySpace.Keys is ignored.
type WatchBenchmark struct {
	KeySpace
	// Watches is the number of watch streams, each covering all keys.
	Watches int

	timeout time.Duration
	// eventRevisions holds one channel per client, which receives the revision of each watch event
	// for that client's key.
	eventRevisions []chan uint64
	stop           context.CancelFunc
	work           sync.WaitGroup
}

func (w *WatchBenchmark) buildWorkload(o *Options) (workload, error) {
	w.Keys, w.timeout = uint64(o.Clients), o.Timeout
	if w.Watches < 1 {
		return workload{}, optionErrorf("--watches is %d; it must be at least 1", w.Watches)
	}
	if err := w.validate(); err != nil {
		return workload{}, err
	}
	return workload{
		writeNotice: w.describeWrites(o),
		setUp:       func(ctx context.Context, c *client.Client) error { return w.openWatches(ctx, c, o) },
		newClientOp: w.newClientOp,
		clean: func(ctx context.Context, c *client.Client) ([]string, error) {
			w.stopWatches()
			return w.deleteKeys(ctx, c, o)
		},
		itemUnit: "events", itemsPerOp: float64(w.Watches),
		settings: map[string]any{"watches": w.Watches, "value_size": w.ValueSize, "prefix": w.Prefix},
	}, nil
}

// openWatches starts all watch streams, and waits until each is established.
func (w *WatchBenchmark) openWatches(ctx context.Context, c *client.Client, o *Options) error {
	if err := w.checkOverwrite(ctx, c, o); err != nil {
		return err
	}
	for range o.Clients {
		// A small buffer suffices, because each client waits for only one write at a time.
		w.eventRevisions = append(w.eventRevisions, make(chan uint64, 16))
	}
	watching, stop := context.WithCancel(context.WithoutCancel(ctx))
	w.stop = stop
	open := make(chan error, w.Watches)
	for i := range w.Watches {
		w.work.Go(func() { w.watch(watching, c, i, open) })
	}
	for range w.Watches {
		select {
		case err := <-open:
			if err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (w *WatchBenchmark) stopWatches() {
	if w.stop != nil {
		w.stop()
		w.work.Wait()
	}
}

// watch runs one watch stream until ctx is done, and reconnects after errors. It sends the result
// of the first attempt to the channel.
func (w *WatchBenchmark) watch(ctx context.Context, c *client.Client, index int, open chan<- error) {
	next, opened := uint64(0), false
	for ctx.Err() == nil {
		err := w.receiveEvents(ctx, c, index, &next, func() {
			if !opened {
				opened = true
				open <- nil
			}
		})
		if !opened {
			open <- err
			return
		}
		if errors.Is(err, metasrv.ErrCompacted) {
			next = 0
		}
		loadgen.Sleep(ctx, discoveryRetryInterval)
	}
}

func (w *WatchBenchmark) receiveEvents(ctx context.Context, c *client.Client, index int, next *uint64, opened func()) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the stream
	stream, err := c.Store().Watch(ctx, &metasrvpb.WatchRequest{
		Key: []byte(w.Prefix), RangeEnd: prefixEnd([]byte(w.Prefix)), StartRevision: *next, ChangesOnly: *next == 0, NoDelete: true,
	})
	if err != nil {
		return err
	}
	for {
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		opened()
		for _, e := range m.GetEvents() {
			w.notifyClient(index, e.GetKv())
		}
		if r := m.GetRevision(); r > 0 {
			*next = r + 1
		}
	}
}

// notifyClient sends the revision of kv to the client that wrote it. Every watch sees every event,
// but each client is notified by only one watch, selected by index.
func (w *WatchBenchmark) notifyClient(index int, kv *metasrvpb.KeyValue) {
	number, err := strconv.Atoi(strings.TrimPrefix(string(kv.GetKey()), w.Prefix))
	if err != nil || number >= len(w.eventRevisions) || number%w.Watches != index {
		return
	}
	select {
	case w.eventRevisions[number] <- kv.GetModRevision():
	default:
	}
}

var errEventTimeout = errors.New("the watch did not show the change in time")

func (w *WatchBenchmark) newClientOp(l *connPool, client int) loadgen.Op {
	request := &metasrvpb.PutRequest{
		Key: w.keyGenerator().Append(nil, uint64(client)), Value: loadgen.RandomValue(w.ValueSize),
	}
	return func(ctx context.Context, _ uint64) error {
		conn, linkCtx, done := l.conn(client)
		written, err := metasrvpb.NewStoreClient(conn).Put(linkCtx, request)
		done(err)
		if err != nil {
			return err
		}
		timer := time.NewTimer(w.timeout)
		defer timer.Stop()
		for {
			select {
			case revision := <-w.eventRevisions[client]:
				if revision >= written.GetHeader().GetRevision() {
					return nil
				}
			case <-timer.C:
				return errEventTimeout
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
}
