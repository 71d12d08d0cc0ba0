package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/internal/loadgen"
)

// Parameters of the write workload that runs while a new member receives a snapshot. The rate is
// limited, so that queueing delay doesn't hide the effect of the snapshot.
const (
	joinBenchClients = 64
	joinBenchRate    = 2000
	// maxBaselineTime is the interval between checkpoints, which affect p99.
	maxBaselineTime = 40 * time.Second
	joinTimeout     = 3 * time.Minute
	// joinPollInterval is long, so that polling adds no load to the measurement.
	joinPollInterval = 200 * time.Millisecond
)

// measureJoin compares write latency before and while a new member receives the state. The second
// measurement ends when the member has caught up.
func (c *comparison) measureJoin(ctx context.Context, cl *cluster) error {
	help, err := exec.CommandContext(ctx, c.metactl, "member", "--help").CombinedOutput()
	if err != nil {
		return err
	}
	if !strings.Contains(string(help), "add") {
		c.printf("feed: this metactl has no member add")
		return nil
	}
	l := c.newWorkload("put", joinBenchClients)
	l.rate, l.duration = joinBenchRate, min(2*l.duration, maxBaselineTime)
	without, with := &benchStats{}, &benchStats{}
	r, err := cl.runWorkload(ctx, cl, l)
	if err != nil {
		return err
	}
	without.add(r, 0)
	var fed time.Duration
	joining, joined := context.WithCancel(ctx)
	defer joined()
	l.duration, l.reportOnCancel = joinTimeout, true
	var adding errgroup.Group
	adding.Go(func() (err error) {
		defer joined()
		loadgen.Sleep(ctx, l.warmup)
		fed, err = c.addMember(ctx, cl)
		return err
	})
	r, err = cl.runWorkload(joining, cl, l)
	if err := errors.Join(err, adding.Wait()); err != nil {
		return err
	}
	with.add(r, 0)
	c.printf("feed put clients=%d rate=%d fed_after=%s p99_without=%.1f p99_with=%.1f ratio=%.2f p50=%.2f/%.2f%s", joinBenchClients, joinBenchRate, fed.Round(time.Millisecond),
		without.p99, with.p99, ratio(with.p99, without.p99), without.p50, with.p50, with.formatErrors("requests"))
	return nil
}

// addMember adds a fourth member to the cluster, and starts it. It returns how long the member
// takes to catch up.
func (c *comparison) addMember(ctx context.Context, cl *cluster) (time.Duration, error) {
	m, err := cl.newMember()
	if err != nil {
		return 0, err
	}
	began := time.Now()
	add := exec.CommandContext(ctx, c.metactl, "member", "add", m.ID, "--raft-addr", m.Raft, "--endpoints", strings.Join(cl.client, ","))
	if out, err := add.CombinedOutput(); err != nil {
		return 0, fmt.Errorf("member add: %w: %s", err, out)
	}
	if err := cl.startMember(m); err != nil {
		return 0, err
	}
	err = pollRead(ctx, m.GRPC, joinPollInterval, joinTimeout)
	return time.Since(began), err
}
