package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/proc"
)

// These are the targets for a sample. The CPU time allows 20,000 samples a second on two cores.
const (
	maxCPU          = 100 * time.Microsecond
	maxWrittenBytes = 2000
)

// usage is what a process has used since its start.
type usage struct {
	cpu          time.Duration
	writtenBytes int
}

func readUsage(pids []int) ([]usage, error) {
	all := make([]usage, len(pids))
	for i, pid := range pids {
		var ok bool
		if all[i].cpu, ok = proc.CPUTime(pid); !ok {
			return nil, fmt.Errorf("/proc has no CPU time of process %d", pid)
		}
		counters, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
		if err != nil {
			return nil, err
		}
		_, written, _ := strings.Cut(string(counters), "\nwrite_bytes:")
		if _, err := fmt.Sscan(written, &all[i].writtenBytes); err != nil {
			return nil, fmt.Errorf("read the disk writes of process %d: %w", pid, err)
		}
	}
	return all, nil
}

// measure sends the workload, and prints its costs. A first scrape creates the columns.
func measure(ctx context.Context, c *local.Cluster, w workload, out io.Writer) error {
	frontend, series := c.Frontends[0], w.series()
	names := []string{"frontend", "datanode 1", "datanode 2", "metasrv", "sender"}
	pids := []int{frontend.Process.PID(), c.Datanodes[0].Process.PID(), c.Datanodes[1].Process.PID(), c.Members[0].PID(), os.Getpid()}
	if err := w.send(ctx, frontend, series, 0, 1); err != nil {
		return err
	}
	before, err := readUsage(pids)
	if err != nil {
		return err
	}
	began, samples := time.Now(), w.scrapes*len(series)
	if err := w.send(ctx, frontend, series, 1, 1+w.scrapes); err != nil {
		return err
	}
	after, err := readUsage(pids)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "%d samples of %d series, %d in a request: %.0f samples/s\n",
		samples, len(series), w.requestSamples, float64(samples)/time.Since(began).Seconds())
	var totalCPU time.Duration
	mostWritten := 0
	for i, name := range names {
		cpu, written := (after[i].cpu-before[i].cpu)/time.Duration(samples), (after[i].writtenBytes-before[i].writtenBytes)/samples
		fmt.Fprintf(out, "%-10s %6.1f µs of CPU and %5d bytes of disk writes for a sample\n", name, cpu.Seconds()*1e6, written)
		totalCPU, mostWritten = totalCPU+cpu, max(mostWritten, written)
	}
	err = checkStored(ctx, c, samples+len(series), out)
	if err == nil && (totalCPU > maxCPU || mostWritten > maxWrittenBytes) {
		return fmt.Errorf("a sample costs %s of CPU and %d bytes of disk writes, the targets are %s and %d", totalCPU, mostWritten, maxCPU, maxWrittenBytes)
	}
	return err
}

// checkStored checks the number of rows, and prints their size.
func checkStored(ctx context.Context, c *local.Cluster, samples int, out io.Writer) (err error) {
	db, err := c.Frontends[0].OpenDB("public")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	var rows, bytes int
	if err := db.QueryRowContext(ctx, "SELECT COUNT(*) FROM prometheus").Scan(&rows); err != nil {
		return err
	}
	if rows != samples {
		return fmt.Errorf("the table has %d rows for %d samples", rows, samples)
	}
	const size = "SELECT SUM(table_rows), SUM(data_length) FROM information_schema.partitions WHERE table_name = 'prometheus'"
	reported := func() bool { return db.QueryRowContext(ctx, size).Scan(&rows, &bytes) == nil && rows >= samples }
	if err := c.Wait(ctx, "a report of the table's size", reported); err != nil {
		return err
	}
	fmt.Fprintf(out, "each replica stores %d bytes for a sample\n", bytes/samples)
	return nil
}
