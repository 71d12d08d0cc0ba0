package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/metasrv/metasrv/internal/proc"
)

// rounds is how often MariaDB and the pushdown take turns. The slow query without the pushdown
// has one turn.
const rounds = 10

// minSampleTime is how long a quick query is repeated in a turn. /proc counts CPU time in 10 ms.
const minSampleTime = 300 * time.Millisecond

// usage is what the processes of a database have used.
type usage struct {
	cpu, frontendCPU time.Duration
	// received is the number of bytes that the frontend has read, from sockets and files.
	received int64
}

// result has the mean usage of a query, and the number of rows in its answer.
type result struct {
	mariadb, on, off usage
	answerRows       int
}

func (s *servers) measure(ctx context.Context, q query) (result, error) {
	reference := query{statement: cmp.Or(q.forMariaDB, q.statement)}
	want, err := s.mariadb.answer(ctx, reference)
	if err != nil {
		return result{}, fmt.Errorf("MariaDB: %w", err)
	}
	r := result{answerRows: len(want)}
	if !q.needsPushdown {
		_, errOff := s.tsdb.conn.ExecContext(ctx, "SET tsdb_pushdown = OFF")
		err := s.tsdb.sample(ctx, q, want, &r.off)
		_, errOn := s.tsdb.conn.ExecContext(ctx, "SET tsdb_pushdown = ON")
		if err = cmp.Or(errOff, err, errOn); err != nil {
			return r, fmt.Errorf("without the pushdown: %w", err)
		}
	}
	for range rounds {
		if err := s.mariadb.sample(ctx, reference, want, &r.mariadb); err != nil {
			return r, fmt.Errorf("MariaDB: %w", err)
		}
		if err := s.tsdb.sample(ctx, q, want, &r.on); err != nil {
			return r, fmt.Errorf("with the pushdown: %w", err)
		}
	}
	r.mariadb, r.on = r.mariadb.perRound(), r.on.perRound()
	return r, nil
}

func (u usage) perRound() usage {
	return usage{u.cpu / rounds, u.frontendCPU / rounds, u.received / rounds}
}

// sample repeats q for minSampleTime, checks its answers, and adds its mean usage to sum.
func (d database) sample(ctx context.Context, q query, want []point, sum *usage) error {
	before, err := d.usage()
	if err != nil {
		return err
	}
	var runs int64
	for start := time.Now(); runs == 0 || time.Since(start) < minSampleTime; runs++ {
		got, err := d.answer(ctx, q)
		if err = cmp.Or(err, checkAnswer(got, want)); err != nil {
			return err
		}
	}
	after, err := d.usage()
	if err != nil {
		return err
	}
	sum.cpu += (after.cpu - before.cpu) / time.Duration(runs)
	sum.frontendCPU += (after.frontendCPU - before.frontendCPU) / time.Duration(runs)
	sum.received += (after.received - before.received) / runs
	return nil
}

// usage returns the usage since the start of the processes.
func (d database) usage() (u usage, err error) {
	for _, pid := range d.pids {
		cpu, ok := proc.CPUTime(pid)
		if !ok {
			return u, fmt.Errorf("/proc has no CPU time of process %d", pid)
		}
		if u.cpu += cpu; pid == d.frontend {
			u.frontendCPU = cpu
		}
	}
	if d.frontend == 0 {
		return u, nil
	}
	counters, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", d.frontend))
	if err != nil {
		return u, err
	}
	_, err = fmt.Sscanf(string(counters), "rchar: %d", &u.received)
	return u, err
}
