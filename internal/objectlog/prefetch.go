package objectlog

import (
	"context"
	"errors"
	"io"
	"sync"
)

// prefetcher reads a sequence of objects that must all exist, with several requests in flight.
type prefetcher struct {
	// reads has a channel for each request, in the order of the objects.
	reads   chan chan readResult
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

type readResult struct {
	object
	err error
}

// prefetch starts to read the objects name(0) to name(count-1). The caller must call close.
func (s objects) prefetch(ctx context.Context, count uint64, window int, name func(uint64) string) *prefetcher {
	p := &prefetcher{reads: make(chan chan readResult, window-1)}
	p.ctx, p.cancel = context.WithCancel(ctx)
	p.running.Go(func() {
		defer close(p.reads)
		for i := range count {
			result := make(chan readResult, 1)
			select {
			case p.reads <- result:
			case <-p.ctx.Done():
				return
			}
			p.running.Go(func() {
				o, err := s.readListed(p.ctx, name(i))
				result <- readResult{o, err}
			})
		}
	})
	return p
}

// next returns the next object, or io.EOF after the last one. No other error wraps io.EOF.
func (p *prefetcher) next() (object, error) {
	read, ok := <-p.reads
	if err := p.ctx.Err(); err != nil {
		return object{}, err
	}
	if !ok {
		return object{}, io.EOF
	}
	result := <-read
	if errors.Is(result.err, io.EOF) { // a connection was closed
		return object{}, errors.New(result.err.Error())
	}
	return result.object, result.err
}

func (p *prefetcher) close() {
	p.cancel()
	p.running.Wait()
}

// partReader reads the payloads of parts. It keeps its first error.
type partReader struct {
	parts  *prefetcher
	unread []byte
	bytes  int64
	err    error
}

func (r *partReader) Read(p []byte) (int, error) {
	for len(r.unread) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		var part object
		part, r.err = r.parts.next()
		r.unread = part.payload
		r.bytes += int64(len(part.payload))
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}
