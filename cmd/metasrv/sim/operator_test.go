package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
)

// operator changes the members of the cluster, like a person with metactl. It remembers what the
// responses have promised.
type operator struct {
	c *cluster
	// working is held during a change, because there is only one operator.
	working lock

	mu    sync.Mutex
	ids   int
	known map[string]*memberState
}

// memberState is what the operator knows about a member from the responses.
type memberState struct {
	initial bool
	// moved says that the member has had another raft address.
	moved bool
	in    tristate
	votes tristate
}

// tristate is yes, no or unknown. It is unknown after a request with an unknown outcome.
type tristate int

const (
	no tristate = iota
	yes
	unknown
)

func (a tristate) String() string { return [...]string{"no", "yes", "unknown"}[a] }

// after returns the value after a request that ended with err. A successful request changes it to
// becomes.
func (a tristate) after(becomes tristate, err error) tristate {
	switch {
	case err == nil:
		return becomes
	case refused(err) || a == becomes:
		return a
	}
	return unknown
}

// refused reports whether an error means that the change was not made, and never will be.
func refused(err error) bool {
	switch client.Reason(err) {
	case "", metasrv.ErrOutcomeUnknown.Reason, metasrv.ErrInternal.Reason:
		return false
	}
	return true
}

var (
	initial  = memberState{initial: true, in: yes, votes: yes}
	stranger = memberState{}
)

func newOperator(c *cluster) *operator {
	return &operator{c: c, working: make(lock, 1), known: map[string]*memberState{}}
}

// assignMember assigns a new member to a machine.
func (o *operator) assignMember(m *member, s memberState) {
	o.mu.Lock()
	defer o.mu.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.id, m.restarts = string(rune('a'+o.ids)), 0
	o.ids++
	o.known[m.id] = &s
}

// stateOf returns what the operator knows about a member.
func (o *operator) stateOf(id string) memberState {
	o.mu.Lock()
	defer o.mu.Unlock()
	if s := o.known[id]; s != nil {
		return *s
	}
	return stranger
}

// free reports whether a machine has never had a member.
func (o *operator) free(m *member) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.id == ""
}

func (o *operator) note(id string, change func(*memberState)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	change(o.known[id])
}

// mayEnd reports whether a member may stop with err, because it may have been removed.
func (o *operator) mayEnd(id string, err error) bool {
	return err != nil && o.stateOf(id).in != yes && strings.Contains(err.Error(), "was removed from the cluster")
}

// moved reports whether a machine's member has another raft address than at the start.
func (o *operator) moved(m *member) bool { return o.stateOf(m.id).moved }

// initialCluster returns the flags about the cluster with which a member starts.
func (o *operator) initialCluster(m *member) (raftfsm.ClusterState, []raftfsm.Server) {
	state := raftfsm.ClusterExisting
	if o.stateOf(m.id).initial {
		state = raftfsm.ClusterNew
	}
	var servers []raftfsm.Server
	for _, other := range o.c.members[:o.c.schedule.initialMembers] {
		other.mu.Lock()
		servers = append(servers, raftfsm.Server{ID: other.id, RaftAddr: other.raft()})
		other.mu.Unlock()
	}
	return state, servers
}

// request is a request that metactl would send.
type request func(context.Context, metasrvpb.MaintenanceClient) error

// request sends a request through the client library, or to each member until one accepts it as the
// metasrv leader. That member may have been cut off.
func (o *operator) request(ctx context.Context, r *rand.Rand, send request) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if r.IntN(2) == 0 {
		if err := send(ctx, metasrvpb.NewMaintenanceClient(o.c.library)); err != nil {
			// The library repeats these requests. Its error doesn't say whether an earlier attempt
			// has succeeded.
			return errors.New(err.Error())
		}
		return nil
	}
	var err error
	for _, i := range r.Perm(len(o.c.members)) {
		err = o.requestTo(ctx, o.c.members[i].conn, send)
		if client.Reason(err) != metasrv.ErrNotLeader.Reason {
			return err
		}
	}
	return err
}

func (o *operator) requestTo(ctx context.Context, conn *grpc.ClientConn, send request) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return send(ctx, metasrvpb.NewMaintenanceClient(conn))
}

// add adds a new member to the cluster, and starts it on a machine.
func (o *operator) add(ctx context.Context, r *rand.Rand, i int) error {
	return o.addBy(i, func(send request) error { return o.request(ctx, r, send) })
}

// addAt asks one member to add a new member, if a machine is free.
func (o *operator) addAt(ctx context.Context, at *member) {
	free := len(o.c.members) - 1
	m := o.c.members[free]
	if m == at || !o.working.TryLock() {
		return
	}
	defer o.working.Unlock()
	if !m.busy.TryLock() {
		return
	}
	defer m.busy.Unlock()
	if m.server == nil {
		_ = o.addBy(free, func(send request) error { return o.requestTo(ctx, at.conn, send) })
	}
}

func (o *operator) addBy(i int, ask func(request) error) error {
	m := o.c.members[i]
	if m.server == nil {
		o.assignMember(m, stranger)
	}
	err := ask(func(ctx context.Context, cl metasrvpb.MaintenanceClient) error {
		_, err := cl.AddMember(ctx, &metasrvpb.AddMemberRequest{Id: m.id, RaftAddr: m.raft()})
		return err
	})
	o.note(m.id, func(s *memberState) { s.in = s.in.after(yes, err) })
	o.c.logf("add %s: %v", m.id, err)
	if m.server == nil {
		o.c.start(i)
	}
	return err
}

// promote makes a machine's member a voter.
func (o *operator) promote(ctx context.Context, r *rand.Rand, m *member) error {
	err := o.request(ctx, r, func(ctx context.Context, cl metasrvpb.MaintenanceClient) error {
		_, err := cl.PromoteMember(ctx, &metasrvpb.PromoteMemberRequest{Id: m.id})
		return err
	})
	o.note(m.id, func(s *memberState) { s.votes = s.votes.after(yes, err) })
	o.c.logf("promote %s: %v", m.id, err)
	return err
}

// remove removes a machine's member from the cluster, and ends its process. The machine is then
// free for a new member.
func (o *operator) remove(ctx context.Context, r *rand.Rand, m *member) error {
	shrink := r.IntN(3) == 0
	err := o.request(ctx, r, func(ctx context.Context, cl metasrvpb.MaintenanceClient) error {
		_, err := cl.RemoveMember(ctx, &metasrvpb.RemoveMemberRequest{Id: m.id, Shrink: shrink})
		return err
	})
	o.note(m.id, func(s *memberState) { s.in = s.in.after(no, err) })
	o.c.logf("remove %s: %v", m.id, err)
	if err == nil && m.server != nil {
		o.c.crash(m)
	}
	return err
}

// update gives a machine's member another raft address. The operator repeats the request until it
// succeeds.
func (o *operator) update(ctx context.Context, r *rand.Rand, i int) error {
	m := o.c.members[i]
	if m.server != nil {
		o.c.stop(m)
	}
	m.mu.Lock()
	m.port = 2 + 4 - m.port // alternates between 2 and 4
	m.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	for {
		err := o.request(ctx, r, func(ctx context.Context, cl metasrvpb.MaintenanceClient) error {
			_, err := cl.UpdateMember(ctx, &metasrvpb.UpdateMemberRequest{Id: m.id, RaftAddr: m.raft()})
			return err
		})
		o.c.logf("update %s: %v", m.id, err)
		if err == nil {
			o.note(m.id, func(s *memberState) { s.moved = true })
			o.c.start(i)
			return nil
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("update member %s: %w", m.id, err)
		}
	}
}

// change makes a random change to a machine's member, or adds a new member on the machine.
func (o *operator) change(ctx context.Context, r *rand.Rand, i int) {
	if !o.working.TryLock() {
		return
	}
	defer o.working.Unlock()
	m := o.c.members[i]
	s := o.stateOf(m.id)
	switch n := r.IntN(100); {
	case m.server == nil || s.in != yes:
		if o.add(ctx, r, i) == nil && n < 70 {
			_ = o.promote(ctx, r, m)
		}
	case s.votes != yes && n < 70:
		_ = o.promote(ctx, r, m)
	case n < 20 && addressesChange && o.voters() > 2: // the remaining voters must be a majority
		if err := o.update(ctx, r, i); err != nil {
			o.c.problem("%v", err)
		}
	case n < 50: // the machine has lost its disk, and a new member replaces the old one
		o.c.crash(m)
		if o.remove(ctx, r, m) != nil {
			o.c.start(i) // the disk is found again
			return
		}
		if o.add(ctx, r, i) == nil {
			_ = o.promote(ctx, r, m)
		}
	default:
		_ = o.remove(ctx, r, m)
	}
}

// voters returns the number of members that certainly vote.
func (o *operator) voters() (count int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, s := range o.known {
		if s.in == yes && s.votes == yes {
			count++
		}
	}
	return count
}

// check compares the members of the cluster with what the operator knows.
func (o *operator) check(listed []*metasrvpb.Member) {
	o.mu.Lock()
	defer o.mu.Unlock()
	is := map[string]*metasrvpb.Member{}
	for _, m := range listed {
		is[m.GetId()] = m
		if o.known[m.GetId()].in == no {
			o.c.problem("member %s is in the cluster, but the operator was told that it is not", m.GetId())
		}
	}
	for id, s := range o.known {
		switch m := is[id]; {
		case s.in == yes && m == nil:
			o.c.problem("member %s is not in the cluster, but the operator was told that it is", id)
		case m != nil && s.votes != unknown && m.GetVoter() != (s.votes == yes):
			o.c.problem("member %s votes: %t, but the operator was told: %s", id, m.GetVoter(), s.votes)
		}
	}
}
