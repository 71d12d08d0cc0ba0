package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/loadgen"
)

// datanodeFaults affect a single datanode. Each lasts a random time, shorter or longer than the 3 s
// lease, so only some of them cause a failover.
var datanodeFaults = []fault{
	{"kill datanode", 4, onRandomDatanode(func(ctx context.Context, f *faultInjector, d *local.Datanode, r *rand.Rand) string {
		away := randomDuration(r, 0, 7*time.Second)
		d.Process.Kill()
		loadgen.Sleep(ctx, away)
		f.restartDatanode(d)
		return fmt.Sprintf("%s was away for %s", datanodeName(d), away)
	})},
	{"stop datanode", 1, onRandomDatanode(func(ctx context.Context, f *faultInjector, d *local.Datanode, r *rand.Rand) string {
		away := randomDuration(r, 0, 5*time.Second)
		f.reportIfError(d.Process.Stop())
		loadgen.Sleep(ctx, away)
		f.restartDatanode(d)
		return fmt.Sprintf("%s ended in order, and was away for %s", datanodeName(d), away)
	})},
	{"pause datanode", 4, onRandomDatanode(func(ctx context.Context, _ *faultInjector, d *local.Datanode, r *rand.Rand) string {
		duration := randomDuration(r, 100*time.Millisecond, 7*time.Second)
		d.Process.Pause()
		loadgen.Sleep(ctx, duration)
		d.Process.Resume()
		return fmt.Sprintf("%s stood still for %s", datanodeName(d), duration)
	})},
	{"cut datanode from metasrv", 3, onRandomDatanode(func(ctx context.Context, f *faultInjector, d *local.Datanode, r *rand.Rand) string {
		duration := randomDuration(r, 500*time.Millisecond, 8*time.Second)
		ways := []string{"both ways", "to it", "from it"}
		way := r.IntN(len(ways))
		f.partitionNetwork(ctx, duration, datanodeName(d), f.memberNames(), way != 1, way != 2)
		return fmt.Sprintf("%s for %s, %s", datanodeName(d), duration, ways[way])
	})},
	{"cut datanode from the others", 3, onRandomDatanode(func(ctx context.Context, f *faultInjector, d *local.Datanode, r *rand.Rand) string {
		duration := randomDuration(r, 500*time.Millisecond, 8*time.Second)
		others := slices.Concat(f.datanodeNames(), f.frontendNames())
		f.partitionNetwork(ctx, duration, datanodeName(d), others, true, true)
		return fmt.Sprintf("%s from datanodes and frontends, not from metasrv, for %s", datanodeName(d), duration)
	})},
	{"cut two datanodes", 2, onRandomDatanode(func(ctx context.Context, f *faultInjector, d *local.Datanode, r *rand.Rand) string {
		duration := randomDuration(r, 500*time.Millisecond, 8*time.Second)
		other := f.cluster.Datanodes[r.IntN(len(f.cluster.Datanodes))]
		oneWay := r.IntN(2) == 0
		if other == d {
			return ""
		}
		f.partitionNetwork(ctx, duration, datanodeName(d), []string{datanodeName(other)}, true, !oneWay)
		return fmt.Sprintf("%s and %s for %s, one way: %t", datanodeName(d), datanodeName(other), duration, oneWay)
	})},
	{"reset connections", 1, onRandomDatanode(func(_ context.Context, f *faultInjector, d *local.Datanode, _ *rand.Rand) string {
		f.links.ResetConnections(datanodeName(d))
		return datanodeName(d)
	})},
}

// onRandomDatanode returns a fault.inject function that reserves a random fault-free datanode and
// passes it to the given callback.
func onRandomDatanode(
	do func(context.Context, *faultInjector, *local.Datanode, *rand.Rand) string,
) func(context.Context, *faultInjector, *rand.Rand) string {
	return func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		d := f.reserveRandomNode(r)
		if d == nil {
			return ""
		}
		defer f.releaseNode(d)
		return do(ctx, f, d, r)
	}
}

func (f *faultInjector) restartDatanode(d *local.Datanode) {
	f.reportIfError(f.startDatanode(d))
}

func (f *faultInjector) memberNames() []string {
	var names []string
	for _, m := range f.cluster.Members {
		names = append(names, m.Machine)
	}
	return names
}

func (f *faultInjector) datanodeNames() (names []string) {
	for _, d := range f.cluster.Datanodes {
		names = append(names, datanodeName(d))
	}
	return names
}

func (f *faultInjector) frontendNames() (names []string) {
	for _, e := range f.cluster.Frontends {
		names = append(names, frontendName(e))
	}
	return names
}

// partitionNetwork blocks traffic between the named process and the other given processes, in the
// selected directions. Afterwards, it either drops the blocked data by resetting the connections,
// or delivers it late. Both are equally likely.
func (f *faultInjector) partitionNetwork(ctx context.Context, duration time.Duration, name string, others []string, to, from bool) {
	for _, o := range others {
		if to {
			f.links.PauseTraffic(name, o)
		}
		if from {
			f.links.PauseTraffic(o, name)
		}
	}
	loadgen.Sleep(ctx, duration)
	if duration.Milliseconds()%2 == 0 {
		f.links.ResetConnections(name)
	}
	for _, o := range others {
		f.links.ResumeTraffic(name, o)
		f.links.ResumeTraffic(o, name)
	}
}
