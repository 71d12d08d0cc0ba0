package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv/cmd/metasrv/internal/workload"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// settle waits until every fault is undone.
func (c *cluster) settle() {
	for _, m := range c.members {
		m.busy.Lock()
		defer m.busy.Unlock()
	}
}

// lateRemoval is how long a member may continue if its removal timed out, and was executed late.
const lateRemoval = 20 * time.Second

// verify checks the cluster after all faults are undone. It reads everything again, and waits until
// unused sessions expire. All members must have the same state, and name the same members as the
// operator knows.
func (c *cluster) verify(load *workload.Config) {
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	if slices.ContainsFunc(c.members, func(m *member) bool { return m.server != nil && c.operator.stateOf(m.id).in != yes }) {
		time.Sleep(lateRemoval)
	}
	var listed []*metasrvpb.Member
	c.await(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		resp, err := metasrvpb.NewClusterClient(c.library).ListMembers(ctx, &metasrvpb.ListMembersRequest{})
		listed = resp.GetMembers()
		return err
	})
	if listed == nil {
		return
	}
	c.operator.check(listed)
	members := slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool {
		return !slices.ContainsFunc(listed, func(l *metasrvpb.Member) bool { return l.GetId() == m.id })
	})
	load.Members = nil
	for _, m := range members {
		if m.server == nil {
			c.problem("member %s did not come back", m.id)
			return
		}
		load.Members = append(load.Members, workload.Member{ID: m.id, Conn: m.conn, ProcessName: m.processName})
	}
	if err := workload.RecordFinalReads(ctx, load); err != nil {
		c.problem("after all faults were undone: %v", err)
		return
	}
	if c.schedule.sessionTTL == shortTTL {
		c.await(ctx, c.noSessions)
	}
	c.await(ctx, func(ctx context.Context) error { return c.sameState(ctx, members) })
	c.await(ctx, func(context.Context) error { return sameMembers(members) })
}

// sameMembers returns an error if the members don't agree about who the members are.
func sameMembers(members []*member) error {
	var first string
	for _, m := range members {
		if m.server == nil {
			return fmt.Errorf("member %s has ended", m.id)
		}
		var now string
		for _, other := range m.server.Node().Members() {
			now += fmt.Sprintf(" %s=%s", other.Record.GetId(), other.Record.GetRaftAddr())
			if !other.Voter {
				now += " (does not vote)"
			}
		}
		if first == "" {
			first = now
		}
		if now != first {
			return fmt.Errorf("members differ in who the members are: for %s they are%s, for %s%s", members[0].id, first, m.id, now)
		}
	}
	return nil
}

// await waits until condition returns nil. Until then, condition returns why it doesn't hold.
func (c *cluster) await(ctx context.Context, condition func(context.Context) error) {
	for {
		err := condition(ctx)
		if err == nil {
			return
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			c.problem("after all faults were undone: %v", err)
			return
		}
	}
}

// noSessions returns an error while there are sessions. Nobody uses them any more.
func (c *cluster) noSessions(ctx context.Context) error {
	resp, err := metasrvpb.NewMaintenanceClient(c.library).Sessions(ctx, &metasrvpb.SessionsRequest{})
	if err == nil && resp.GetOpen() > 0 {
		err = fmt.Errorf("%d sessions do not expire", resp.GetOpen())
	}
	return err
}

// sameState returns an error while some members are behind. If members at the same index have
// different states, it records a problem.
func (c *cluster) sameState(ctx context.Context, members []*member) error {
	var first *metasrvpb.StateHash
	for _, m := range members {
		resp, err := metasrvpb.NewMaintenanceClient(m.conn).Hash(ctx, &metasrvpb.HashRequest{})
		switch current := resp.GetPresent(); {
		case err != nil:
			return fmt.Errorf("hash of member %s: %w", m.id, err)
		case first == nil:
			first = current
		case first.GetIndex() != current.GetIndex():
			return fmt.Errorf("member %s is at index %d, another one at %d", m.id, current.GetIndex(), first.GetIndex())
		case first.GetHash() != current.GetHash():
			c.problem("member %s has another state at index %d than member %s", m.id, first.GetIndex(), members[0].id)
		}
	}
	return nil
}
