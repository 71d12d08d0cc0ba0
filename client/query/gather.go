package query

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/client"
)

// defaultConcurrency is the default number of regions that are read at a time.
const defaultConcurrency = 8

// ReadFunc reads one region, and passes the parts of its result to emit, which keeps them. It may
// try another replica only until it has emitted a part, because rows would count twice. If the
// region has left the route, it returns a *ReplacedError.
type ReadFunc[T any] func(ctx context.Context, task Task, emit func(T) error) error

// Stream has the parts of the results of several regions, in the order of their arrival.
type Stream[T any] struct {
	parts  chan T
	cancel context.CancelFunc
	done   chan struct{}
	err    error // valid after parts is closed
}

// Gather calls read for each region, with at most concurrency calls at a time; 0 means 8. The first
// error ends all calls and the stream. The caller must close the stream.
func Gather[T any](ctx context.Context, regions Regions, concurrency int, read ReadFunc[T]) *Stream[T] {
	if concurrency <= 0 {
		concurrency = defaultConcurrency
	}
	ctx, cancel := context.WithCancel(ctx)
	s := &Stream[T]{parts: make(chan T, 1), cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(s.done)
		defer close(s.parts)
		s.err = s.readAll(ctx, regions, concurrency, read)
	}()
	return s
}

// readAll makes a pass for each route, until no region was replaced.
func (s *Stream[T]) readAll(ctx context.Context, regions Regions, concurrency int, read ReadFunc[T]) error {
	for passes := []pass(nil); ; {
		tasks, err := regions.tasks(passes)
		if err != nil {
			return err
		}
		var newer atomic.Pointer[client.TableRoute]
		replaced := make([]bool, len(tasks))
		err = s.readEach(ctx, len(tasks), concurrency, func(ctx context.Context, i int, emit func(T) error) error {
			if route := newer.Load(); route == nil || hasRegion(route, tasks[i].Region.ID) {
				err := read(ctx, tasks[i], emit)
				gone, ok := errors.AsType[*ReplacedError](err)
				if !ok {
					return err
				}
				newer.Store(gone.Route)
			}
			replaced[i] = true
			return nil
		})
		if err != nil || newer.Load() == nil {
			return err
		}
		p, err := newPass(regions.Route, tasks, replaced)
		if err != nil {
			return err
		}
		passes, regions.Route = append(passes, p), newer.Load()
	}
}

// readEach calls read for each number below n.
func (s *Stream[T]) readEach(ctx context.Context, n, concurrency int, read func(ctx context.Context, i int, emit func(T) error) error) error {
	g, reading := errgroup.WithContext(ctx)
	g.SetLimit(concurrency)
	emit := func(part T) error {
		select {
		case s.parts <- part:
			return nil
		case <-reading.Done():
			return context.Cause(reading)
		}
	}
	for i := range n {
		if reading.Err() != nil {
			break
		}
		g.Go(func() error { return read(reading, i, emit) })
	}
	switch err := g.Wait(); {
	case errors.Is(err, io.EOF): // must not pass for the end of the stream
		return fmt.Errorf("%w: %s", io.ErrUnexpectedEOF, err.Error())
	case err != nil:
		return err
	}
	return context.Cause(ctx) // if ctx has ended, some regions were not read
}

// Next returns the next part. It returns io.EOF only after all regions were read completely.
func (s *Stream[T]) Next() (T, error) {
	part, ok := <-s.parts
	switch {
	case ok:
		return part, nil
	case s.err != nil:
		return part, s.err
	}
	return part, io.EOF
}

// Close cancels the reads and waits for them.
func (s *Stream[T]) Close() {
	s.cancel()
	<-s.done
}
