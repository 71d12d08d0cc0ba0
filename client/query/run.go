package query

import (
	"context"
	"errors"
	"io"
)

// Options limits the resources of Plan.Run.
type Options struct {
	// Concurrency is the number of regions that are read at a time. 0 means 8.
	Concurrency int
	// FlushBytes, if positive, bounds the memory of the merge. A result that needs more comes in
	// parts, so a group may repeat. Set it only if the caller groups or sorts the rows again.
	FlushBytes int
}

// Run calls read for each region, and merges the results. read runs Task.Plan. It may emit reduced
// or unreduced rows, so datanodes that lack a Reducer can take part. The caller must close the
// result.
func (p *Plan) Run(ctx context.Context, regions Regions, o Options, read ReadFunc[[]Row]) *Result {
	stream := Gather(ctx, regions, o.Concurrency, func(ctx context.Context, task Task, emit func([]Row) error) error {
		if task.Filter != nil {
			return p.readFiltered(ctx, task, read, emit)
		}
		task.Plan = p
		return read(ctx, task, emit)
	})
	return &Result{stream: stream, reducer: p.NewReducer(), flushBytes: o.FlushBytes}
}

// Result has the merged rows of all regions. It is not safe for concurrent use.
type Result struct {
	stream     *Stream[[]Row]
	reducer    *Reducer
	flushBytes int

	ready []Row
	// err is returned after the ready rows.
	err error
}

// Next returns the next row, io.EOF after the last row, or the first error of a region.
func (r *Result) Next() (Row, error) {
	for len(r.ready) == 0 {
		if r.err != nil {
			return Row{}, r.err
		}
		if r.err = r.merge(); r.err == nil || errors.Is(r.err, io.EOF) {
			r.ready = r.reducer.Take()
		}
	}
	row := r.ready[0]
	r.ready = r.ready[1:]
	return row, nil
}

// merge adds rows to the reducer until it is full. It returns io.EOF if no more rows are needed.
func (r *Result) merge() error {
	for r.flushBytes <= 0 || r.reducer.Bytes() < r.flushBytes {
		rows, err := r.stream.Next()
		if err != nil {
			return err
		}
		for _, row := range rows {
			r.reducer.Add(row)
		}
		if r.reducer.isComplete() {
			return io.EOF
		}
	}
	return nil
}

// Close cancels the reads and waits for them.
func (r *Result) Close() { r.stream.Close() }
