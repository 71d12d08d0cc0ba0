package raftfsm

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/machine"
)

const (
	// configChangeTimeout is the timeout for enqueueing a membership change in raft. It doesn't
	// cover the commit.
	configChangeTimeout = 5 * time.Second
	// diskFullPollInterval is how often awaitChange checks whether a full disk is blocking the
	// change's log entry.
	diskFullPollInterval = 50 * time.Millisecond
)

// membershipTx is a membership change in progress. It holds the raft configuration on which the
// change is based. It is only valid until the unlock function from beginChange is called.
type membershipTx struct {
	members *membership
	servers raft.Configuration
	index   uint64
}

// beginChange acquires the membership lock, and returns a membershipTx and the function that
// releases the lock. It fails unless this member is the metasrv leader.
func (ms *membership) beginChange(ctx context.Context) (*membershipTx, func(), error) {
	if err := ms.leader.awaitLeadership(ctx); err != nil {
		return nil, nil, err
	}
	select {
	case ms.changeLock <- struct{}{}:
	case <-ctx.Done():
		return nil, nil, metasrv.ErrNotReady.With("member %s is still making another change of the members, or handing over the metasrv leadership. Try again", ms.id)
	}
	unlock := func() { <-ms.changeLock }
	if err := ms.leader.awaitLeadership(ctx); err != nil { // the leadership may have been handed over meanwhile
		unlock()
		return nil, nil, err
	}
	// A change needs the log index of the configuration, which raft doesn't expose for its latest
	// one. So use the last applied configuration. If that is outdated, raft safely rejects the
	// change.
	servers, index := ms.applied.Configuration()
	return &membershipTx{members: ms, servers: ms.overrides.current().applyTo(servers), index: index}, unlock, nil
}

func (c *membershipTx) member(id string) (raft.Server, error) {
	if s, found := findServer(c.servers, id); found {
		return s, nil
	}
	return raft.Server{}, metasrv.ErrMemberNotFound.With("there is no member %q", id)
}

// votersWithout returns the voters other than id.
func (c *membershipTx) votersWithout(id raft.ServerID) []raft.Server {
	return slices.DeleteFunc(slices.Clone(c.servers.Servers), func(s raft.Server) bool { return !isVoter(s) || s.ID == id })
}

// checkAddressFree returns an error if server.RaftAddr is another member's raft address, or any
// member's gRPC or HTTP address.
func (c *membershipTx) checkAddressFree(server Server) error {
	for _, s := range c.servers.Servers {
		if string(s.Address) == server.RaftAddr && string(s.ID) != server.ID {
			return metasrv.ErrMemberExists.With("member %s already has the address %s", s.ID, s.Address)
		}
	}
	for _, m := range machine.Members(c.members.applied.Load().View) {
		port := "gRPC"
		switch server.RaftAddr {
		case m.GetGrpcAddr():
		case m.GetHttpAddr():
			port = "HTTP"
		default:
			continue
		}
		right := "as in its --raft-addr or --advertise-raft-addr"
		if asks := c.members.unexpectedJoin.Load(); asks.GetMemberId() == server.ID {
			right = "which is " + asks.GetRaftAddr()
		}
		return metasrv.InvalidArgument("raft_addr", "%s is the %s address of member %s. Name the raft address of member %s, %s",
			server.RaftAddr, port, m.GetId(), server.ID, right)
	}
	return nil
}

// checkConfigurationIndex returns ErrConfigurationChanged if change.At is set and differs from the
// index of the current configuration.
func (c *membershipTx) checkConfigurationIndex(change MemberChangeOptions) error {
	if change.At == 0 || change.At == c.index {
		return nil
	}
	return metasrv.ErrConfigurationChanged.With("the members have changed: they are now at configuration %d, and the request is for configuration %d. Check them with metactl member list",
		c.index, change.At)
}

// checkDiskSpace returns ErrDiskFull unless this member and a quorum have the disk space to log a
// membership change.
func (c *membershipTx) checkDiskSpace() error {
	if err := c.members.disk.CheckLevel(disk.LevelExhausted); err != nil {
		return err
	}
	return c.members.monitor.checkQuorumDiskSpace(disk.LevelExhausted)
}

// commit submits the change to raft and waits for it. It fails if the configuration has changed
// since beginChange.
func (c *membershipTx) commit(ctx context.Context, change MemberChangeOptions, start func(prev uint64) raft.IndexFuture) (uint64, error) {
	if err := c.checkConfigurationIndex(change); err != nil {
		return 0, err
	}
	if err := c.checkDiskSpace(); err != nil {
		return 0, err
	}
	future := start(c.index)
	if err := c.members.awaitChange(ctx, future); err != nil {
		if ctx.Err() != nil {
			return 0, metasrv.ErrOutcomeUnknown.With("the request ended while the change was being written: %v", context.Cause(ctx))
		}
		if now := c.members.group.configurationIndex(); now != c.index && c.members.group.raft.State() == raft.Leader {
			return 0, metasrv.ErrConfigurationChanged.With("the members have changed meanwhile (configuration %d, now %d): %v", c.index, now, err)
		}
		return 0, translateRaftError(fmt.Errorf("change the members: %w", err))
	}
	return future.Index(), nil
}

// awaitChange waits for the future of a membership change. It returns early if the local disk is
// too full for the entry, because the future would block until space is freed.
func (ms *membership) awaitChange(ctx context.Context, future raft.Future) error {
	resp := ms.life.futureResultChan(future)
	ticker := time.NewTicker(diskFullPollInterval)
	defer ticker.Stop()
	for {
		select {
		case err := <-resp:
			return err
		case <-ctx.Done():
			return ctx.Err()
		case <-ms.life.raftDown.Done():
			return cmp.Or(ms.life.err(), ms.life.raftDown.Err())
		case <-ticker.C:
			if ms.store.IsWaitingForDiskSpace() {
				return errLocalWriteFailed(ms.disk)
			}
		}
	}
}

func findServer(c raft.Configuration, id string) (raft.Server, bool) {
	for _, s := range c.Servers {
		if string(s.ID) == id {
			return s, true
		}
	}
	return raft.Server{}, false
}

func isVoter(s raft.Server) bool { return s.Suffrage == raft.Voter }
