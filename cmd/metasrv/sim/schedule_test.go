package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// schedule has everything that a seed determines. The order in which goroutines run isn't part of
// it. So a seed repeats the faults and the load, and usually the outcome.
type schedule struct {
	// idle is the time before the members start.
	idle time.Duration
	seed uint64
	// initialMembers is the number of initial members. They run on the first machines.
	initialMembers int
	// disks has the speed of the disk of each machine.
	disks []diskTimes
	// large says that reading the entries takes long, because they are large. Then none is cached
	// in memory.
	large bool
	// hasOperator says that an operator changes the members of the cluster.
	hasOperator bool
	// timing has the speed of each machine's clock. A member with a slow clock notices late that it
	// has lost the leadership, like a member that was paused.
	timing    []raftfsm.Timing
	retention logstore.Retention
	// leader is the member that leads at first, or -1 for any. If there is a slow member, it is
	// that one.
	leader int
	// delay is the delay of messages between members.
	delay    time.Duration
	logStore logstore.Kind
	// sessionTTL is how long the cluster keeps an unused session.
	sessionTTL time.Duration
	// hidesAddresses says that clients can't reach the addresses that members advertise, as with
	// containers. They reach the members at other addresses.
	hidesAddresses bool
	// detectsFailures says that members find failed datanodes after the default times. Otherwise
	// they wait for hours.
	detectsFailures bool
	// hasPriorities says that the members have the leader priorities 0, 1, 2, 0, and so on.
	hasPriorities bool
	// kinds has the kinds of faults in the schedule. A few kinds that repeat often lead to more
	// combinations than many kinds.
	kinds []faultKind
	// single says that each fault begins only after the previous one has ended.
	single bool
	// duration is the duration of the load. maxFaultPause is the longest pause between two faults.
	duration, maxFaultPause time.Duration
}

// shortTTL is shorter than some faults.
const shortTTL = time.Second

func newSchedule(seed uint64) schedule {
	r := rand.New(rand.NewPCG(seed, 0))
	s := schedule{seed: seed, initialMembers: 3, duration: 3 * time.Second, maxFaultPause: 500 * time.Millisecond, retention: logstore.DefaultRetention(), leader: -1}
	s.sessionTTL = []time.Duration{raftfsm.DefaultSessionTTL, raftfsm.DefaultSessionTTL, shortTTL}[r.IntN(3)]
	s.logStore = logstore.Bolt
	if r.IntN(6) == 0 { // starting with this log store takes much time
		s.logStore = logstore.WAL
	}
	s.large = r.IntN(6) == 0
	if s.large || r.IntN(8) == 0 {
		s.initialMembers = 5
	}
	machines := s.initialMembers
	if s.hasOperator = s.large || r.IntN(3) == 0; s.hasOperator {
		machines++
	}
	s.drawDisks(r, machines)
	compare := []time.Duration{0, 500 * time.Millisecond}[r.IntN(2)]
	flush := []time.Duration{50 * time.Millisecond, 400 * time.Millisecond, 10 * time.Second}[r.IntN(3)]
	for i := range machines {
		timing := raftfsm.DefaultTiming()
		timing.Flush, timing.Compare = flush, compare
		timing.PeerTimeout = 500 * time.Millisecond
		if r.IntN(3) == 0 { // slow
			timing.Heartbeat, timing.Election, timing.LeaderLease = 1200*time.Millisecond, 1200*time.Millisecond, 1200*time.Millisecond
			if i < s.initialMembers {
				s.leader = i
			}
		}
		s.timing = append(s.timing, timing)
	}
	if r.IntN(2) == 0 { // a member that falls behind gets a snapshot
		s.retention = logstore.Retention{Trailing: 8, Threshold: 4, Interval: 100 * time.Millisecond}
	}
	s.delay = []time.Duration{0, time.Millisecond, 5 * time.Millisecond}[r.IntN(3)]
	s.single = s.large || r.IntN(2) == 0
	s.kinds = kinds
	if r.IntN(4) > 0 {
		s.kinds = nil
		for _, k := range r.Perm(len(kinds))[:1+r.IntN(4)] {
			s.kinds = append(s.kinds, kinds[k])
		}
	}
	if s.large { // slow reads need more time
		s.kinds, s.duration = append(s.kinds, movingPartition), 2*s.duration
	}
	s.hasPriorities = s.leader < 0 && r.IntN(3) == 0
	s.drawNetwork()
	return s
}

// drawDisks draws the disk of each machine.
func (s *schedule) drawDisks(r *rand.Rand, machines int) {
	s.disks = make([]diskTimes, machines)
	const slow = 120 * time.Millisecond
	switch r.IntN(4) {
	case 0: // all are fast
	case 1: // one is slow
		s.disks[r.IntN(s.initialMembers)].write = slow
	case 2: // all are slow after an election
		for i := range s.disks {
			s.disks[i].firstOfTerm = slow
		}
	case 3: // each has its own speed
		for i := range s.disks {
			s.disks[i].write = []time.Duration{0, 3 * time.Millisecond, 30 * time.Millisecond, slow}[r.IntN(4)]
			s.disks[i].firstOfTerm = []time.Duration{0, slow, 4 * slow}[r.IntN(3)]
		}
	}
	for i := range s.disks {
		if s.large {
			s.disks[i].read = []time.Duration{0, 200 * time.Millisecond}[r.IntN(2)]
		}
	}
}

func (c *cluster) setLinks() {
	for i, from := range c.members {
		for _, to := range c.members[i+1:] {
			c.net.Delay(from.ip, to.ip, c.schedule.delay)
			c.net.Delay(to.ip, from.ip, c.schedule.delay)
		}
	}
}

// disturb makes faults until ctx ends, and waits until they are undone.
func (c *cluster) disturb(ctx context.Context) {
	r := rand.New(rand.NewPCG(c.schedule.seed, 1))
	var faults sync.WaitGroup
	defer faults.Wait()
	for {
		pause := time.Duration(r.Int64N(int64(c.schedule.maxFaultPause)))
		i, kind, lasts := r.IntN(len(c.members)), c.schedule.kinds[r.IntN(len(c.schedule.kinds))], time.Duration(r.Int64N(int64(1500*time.Millisecond)))
		if c.schedule.hasOperator && r.IntN(4) == 0 {
			if kind = changeOfMembers; r.IntN(3) == 0 {
				kind = refusedChange
			}
		}
		if kind.deposes {
			lasts += 600 * time.Millisecond
		}
		other, leader := r.IntN(len(c.members)-1), r.IntN(2) == 0 || kind.deposes || kind.leads // the metasrv leader is chosen more often
		f := fault{c: c, ctx: ctx, lasts: lasts, random: rand.New(rand.NewPCG(r.Uint64(), 2))}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
		if leader {
			i = c.leader(i)
		}
		f.i, f.m, f.peer = i, c.members[i], c.members[(i+1+other)%len(c.members)]
		if !f.m.busy.TryLock() {
			continue
		}
		if f.m.server == nil && !kind.starts { // the machine has no member
			f.m.busy.Unlock()
			continue
		}
		c.logf("%s of %s for %s", kind.name, f.m.processName(), lasts)
		faults.Go(func() {
			defer f.m.busy.Unlock()
			kind.make(f)
		})
		if c.schedule.single {
			faults.Wait()
		}
	}
}

// fault is one fault of a machine. The function of its kind makes the fault, undoes it, and
// returns.
type fault struct {
	c       *cluster
	i       int
	m, peer *member
	random  *rand.Rand
	ctx     context.Context
	lasts   time.Duration
}

// awaitEnd waits until the fault must be undone.
func (f *fault) awaitEnd() { f.wait(f.lasts) }

func (f *fault) wait(d time.Duration) {
	select {
	case <-time.After(d):
	case <-f.ctx.Done():
	}
}

// leader returns a member that considers itself the metasrv leader, or the given one.
func (c *cluster) leader(otherwise int) int {
	for i, m := range c.members {
		if !m.busy.TryLock() {
			continue
		}
		leads := false
		if m.server != nil {
			_, leads = m.server.Node().Leadership()
		}
		m.busy.Unlock()
		if leads {
			return i
		}
	}
	return otherwise
}

// awaitLeader waits until one of the members is the raft leader, for at most 2 s.
func (c *cluster) awaitLeader(ctx context.Context, members []*member) {
	for began := time.Now(); time.Since(began) < 2*time.Second && ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		for _, m := range members {
			if !m.busy.TryLock() {
				continue
			}
			leads := m.server != nil && m.server.Node().Status().State == "Leader"
			m.busy.Unlock()
			if leads {
				return
			}
		}
	}
}

// others returns all machines except m.
func (c *cluster) others(m *member) []*member {
	return slices.DeleteFunc(slices.Clone(c.members), func(other *member) bool { return other == m })
}

// transfer makes a member the metasrv leader, if possible. Only one transfer runs at a time, and it
// is requested once. If a member already transfers the leadership, another request waits in a way
// that stops simulated time.
func (c *cluster) transfer(m *member) {
	if !c.transferring.TryLock() {
		return
	}
	defer c.transferring.Unlock()
	from := c.members[c.leader(0)]
	_, err := metasrvpb.NewMaintenanceClient(from.conn).TransferLeadership(c.t.Context(), &metasrvpb.TransferLeadershipRequest{Id: m.id})
	if err != nil {
		c.logf("leadership not transferred to %s: %v", m.id, err)
	}
}

// slowDisks makes the disks of some members slow until last returns.
func (c *cluster) slowDisks(last func(), members ...*member) {
	for _, m := range members {
		m.disk.slow.Store(true)
		defer m.disk.slow.Store(false)
	}
	last()
}

// hold delays what a member sends and receives. The returned function ends the delay.
func (c *cluster) hold(m *member, sent, got, alsoClients bool) (release func()) {
	var others []string
	for _, other := range c.others(m) {
		others = append(others, other.ip)
	}
	if alsoClients {
		others = append(others, clients)
	}
	each := func(change func(from, to string)) {
		for _, other := range others {
			if sent {
				change(m.ip, other)
			}
			if got {
				change(other, m.ip)
			}
		}
	}
	each(c.net.Hold)
	return func() { each(c.net.Release) }
}

func (c *cluster) logf(format string, args ...any) {
	if verbose {
		c.t.Logf("%s %s", time.Since(c.began).Round(time.Millisecond), fmt.Sprintf(format, args...))
	}
}
