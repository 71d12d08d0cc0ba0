package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
)

// memberFaults are the faults of metasrv members. Most of them affect the metasrv leader.
var memberFaults = []fault{
	{"kill member", 6, func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		m, away := f.randomMember(ctx, r), randomDuration(r, 0, 3*time.Second)
		m.Kill()
		loadgen.Sleep(ctx, away)
		f.restartMember(m)
		return fmt.Sprintf("%s was away for %s", m.ID, away)
	}},
	{"pause member", 5, func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		m, duration := f.randomMember(ctx, r), randomDuration(r, 100*time.Millisecond, 5*time.Second)
		m.Pause()
		loadgen.Sleep(ctx, duration)
		m.Resume()
		return fmt.Sprintf("%s stood still for %s", m.ID, duration)
	}},
	{"cut member", 4, func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		m, duration := f.randomMember(ctx, r), randomDuration(r, 500*time.Millisecond, 5*time.Second)
		f.partitionNetwork(ctx, duration, m.Machine, f.memberNames(), true, true)
		return fmt.Sprintf("%s from the other members for %s", m.ID, duration)
	}},
	{"transfer metasrv leadership", 2, func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		m := f.cluster.Members[r.IntN(len(f.cluster.Members))]
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		if _, err := f.client.Maintenance().TransferLeadership(ctx, &metasrvpb.TransferLeadershipRequest{Id: m.ID}); err != nil {
			return "" // for example, there is no metasrv leader now
		}
		return m.ID
	}},
	{"kill all members", 1, func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		away := randomDuration(r, 0, time.Second)
		f.killAllMembers()
		loadgen.Sleep(ctx, away)
		f.restartAllMembers()
		return fmt.Sprintf("away for %s", away)
	}},
	{"stop member", 4, func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		m, away := f.randomMember(ctx, r), randomDuration(r, 0, 3*time.Second)
		took := f.stopMembers(m)
		loadgen.Sleep(ctx, away)
		f.restartMember(m)
		return fmt.Sprintf("%s ended in order within %s, and was away for %s", m.ID, took, away)
	}},
	{"stop all members", 1, func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		away := randomDuration(r, 0, time.Second)
		took := f.stopMembers(f.cluster.Members...)
		loadgen.Sleep(ctx, away)
		f.restartAllMembers()
		return fmt.Sprintf("ended in order within %s, and were away for %s", took, away)
	}},
	{"restart members in order", 1, func(_ context.Context, f *faultInjector, _ *rand.Rand) string {
		began := time.Now()
		for _, m := range f.cluster.Members {
			f.restartGracefully(m)
		}
		return fmt.Sprintf("within %s", time.Since(began).Round(time.Millisecond))
	}},
	{"replace member", 2, func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		m, lost := f.randomMember(ctx, r), r.IntN(2) == 0
		return f.replaceMember(m, lost)
	}},
}

// frontendFaults kill and restart a frontend.
var frontendFaults = []fault{
	{"kill frontend", 1, func(ctx context.Context, f *faultInjector, r *rand.Rand) string {
		e, away := f.cluster.Frontends[r.IntN(len(f.cluster.Frontends))], randomDuration(r, 0, 2*time.Second)
		e.Process.Kill()
		f.load.frontendKills.Add(1)
		loadgen.Sleep(ctx, away)
		f.reportIfError(f.startFrontend(e))
		return fmt.Sprintf("%s was away for %s", frontendName(e), away)
	}},
}

// randomMember returns the metasrv leader with probability 2/3, and otherwise any member.
func (f *faultInjector) randomMember(ctx context.Context, r *rand.Rand) *local.Member {
	m, leader := f.cluster.Members[r.IntN(len(f.cluster.Members))], r.IntN(3) > 0
	if leader {
		if l := f.cluster.Leader(ctx); l != nil {
			return l
		}
	}
	return m
}

func (f *faultInjector) restartMember(m *local.Member) { f.reportIfError(f.startMember(m)) }

func (f *faultInjector) killAllMembers() {
	for _, m := range f.cluster.Members {
		m.Kill()
	}
}

func (f *faultInjector) restartAllMembers() {
	for _, m := range f.cluster.Members {
		f.restartMember(m)
	}
}

// restartGracefully stops a member, starts it again, and waits until it is ready.
func (f *faultInjector) restartGracefully(m *local.Member) {
	f.stopMembers(m)
	f.restartMember(m)
	f.awaitReady(m)
}

func (f *faultInjector) awaitReady(m *local.Member) {
	f.retry(m.ID+" is ready after its restart", func(ctx context.Context) error {
		if !m.Ready(ctx) {
			return errors.New("it says that it is not")
		}
		return nil
	})
}

// stopMembers stops the given members gracefully and concurrently. It returns how long that took.
func (f *faultInjector) stopMembers(members ...*local.Member) time.Duration {
	began := time.Now()
	var stopping sync.WaitGroup
	for _, m := range members {
		stopping.Go(func() {
			f.reportIfError(m.Stop())
		})
	}
	stopping.Wait()
	return time.Since(began).Round(time.Millisecond)
}

// replaceMember removes m from the cluster and adds a new member with an empty data directory. If
// lost is true, it kills m first, to simulate a lost machine.
func (f *faultInjector) replaceMember(m *local.Member, lost bool) string {
	began, old, folder := time.Now(), m.ID, m.Dir
	if lost {
		m.Kill()
	}
	f.allowExit(m.Process, exitAfterRemoval)
	f.retry(old+" is removed", func(ctx context.Context) error {
		// Removing a live member needs Shrink, because only two voters remain until the replacement
		// is promoted.
		_, err := f.client.Maintenance().RemoveMember(ctx, &metasrvpb.RemoveMemberRequest{Id: old, Shrink: !lost})
		return err
	})
	f.retry(old+" ends once it is removed", func(context.Context) error {
		if m.CheckRunning() == nil {
			return errors.New("it goes on")
		}
		return nil
	})
	m.Kill()
	f.reportIfError(os.RemoveAll(folder))
	f.assignNewID(m)
	f.joinAsVoter(m)
	return fmt.Sprintf("%s by %s within %s, lost before: %t", old, m.ID, time.Since(began).Round(time.Millisecond), lost)
}

// assignNewID assigns m a member id that has never been used.
func (f *faultInjector) assignNewID(m *local.Member) {
	f.replacedMembers++
	m.ID = fmt.Sprintf("m%d", numMembers+f.replacedMembers)
	m.Dir, m.Joins = filepath.Join(f.cluster.Dir, m.ID), true
}

// joinAsVoter starts m with an empty data directory, adds it to the cluster, and promotes it to a
// voter.
func (f *faultInjector) joinAsVoter(m *local.Member) {
	f.restartMember(m)
	f.retry(m.ID+" is added", func(ctx context.Context) error {
		_, err := f.client.Maintenance().AddMember(ctx, &metasrvpb.AddMemberRequest{Id: m.ID, RaftAddr: m.DialRaft})
		return err
	})
	f.retry(m.ID+" is promoted", func(ctx context.Context) error {
		_, err := f.client.Maintenance().PromoteMember(ctx, &metasrvpb.PromoteMemberRequest{Id: m.ID})
		return err
	})
}
