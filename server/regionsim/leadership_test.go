package regionsim

import (
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// shrinkAfter is how long an in-sync replica may lack a write before the leader asks to remove
	// it from the in-sync set. growAfter is how long another replica must have kept up before the
	// leader asks to add it.
	shrinkAfter = 1500 * time.Millisecond
	growAfter   = 500 * time.Millisecond
	// stalledAt is the number of records that a new replica on a stalled node gets.
	stalledAt = 5
)

// leadership is the time in which a replica leads its region in one epoch. c.mu guards it.
type leadership struct {
	p *process
	r *replica
	// epoch is the epoch of the leadership. start is the length of the log at its beginning.
	epoch     uint64
	start     int
	config    *metasrvpb.RegionConfig
	followers map[uint64]*follower
	// order has the ids of the followers.
	order []uint64
	// committed is the length of the log that all required replicas have.
	committed int
	// pendingChange is a requested change of the in-sync set whose outcome is unknown.
	pendingChange *metasrvpb.InSyncChange
	// ended is set when the leadership has ended. checked is set after its log was compared with
	// all acknowledged writes.
	ended, checked bool
	// writing is set while a write is in progress.
	writing bool
	// resumed is set if an earlier process led in this epoch, and some required followers have not
	// reported the length of their logs yet.
	resumed bool
}

// follower has what the leader knows about another replica of the region.
type follower struct {
	id, node uint64
	// addr is the address from the configuration.
	addr string
	// inSync is set if the replica is in the committed in-sync set. growing is set if the leader
	// has asked to add it.
	inSync, growing bool
	// known is set if the replica has the leader's log up to confirmed. contacted is set if known
	// was ever set.
	known, contacted bool
	confirmed        int
	err              error
	// lagTime is how long the replica has lacked a part of the log. stableFor is the time since its
	// last failure.
	lagTime, stableFor time.Duration
}

// required reports whether a write must be on the replica before it is acknowledged.
func (f *follower) required() bool { return f.inSync || f.growing }

// lead makes a replica lead if its disk says that it leads. It uses the epoch on the disk. c.mu is
// held.
func (p *process) lead(r *replica) {
	if !r.leads() || !p.isOpen(r.region) || r.epoch <= p.outdated[r.region] {
		return
	}
	l := p.led[r.region]
	if l == nil || l.epoch != r.epoch {
		p.stopLeading(r.region, r.epoch)
		l = &leadership{p: p, r: r, epoch: r.epoch, start: r.start, committed: r.committed, followers: map[uint64]*follower{}}
		p.led[r.region] = l
	}
	l.configure(r.config)
	for _, g := range p.n.c.regions {
		if g.id == r.region {
			g.led = max(g.led, r.epoch)
		}
	}
	if r.region == groupLog {
		p.writer.Lead(r.epoch)
		return
	}
	p.keeper.Lead(metasrv.RegionID(r.region), metasrv.ReplicaID(r.id), r.epoch)
}

// resume makes a replica continue to lead in an epoch in which an earlier process led. c.mu is
// held.
func (p *process) resume(r *replica) {
	p.lead(r)
	if l := p.led[r.region]; l != nil {
		l.resumed = true
	}
}

// stopLeading ends the leadership of a region if its epoch is lower than below. c.mu is held.
func (p *process) stopLeading(region, below uint64) {
	if l := p.led[region]; l != nil && l.epoch < below {
		if p.keeper.Stop(metasrv.RegionID(region)); region == groupLog {
			p.writer.Stop()
		}
		l.ended = true
		delete(p.led, region)
	}
}

// configure applies a configuration of the region from metasrv.
func (l *leadership) configure(c *metasrvpb.RegionConfig) {
	if c == nil || c.GetConfVersion() < l.config.GetConfVersion() {
		return
	}
	l.config = c
	known := l.pendingChange != nil && c.GetConfVersion() > l.pendingChange.GetConfVersion()
	if known {
		l.pendingChange = nil
	}
	l.order = nil
	for _, r := range c.GetReplicas() {
		id := r.GetReplicaId()
		if id == l.r.id {
			continue
		}
		l.order = append(l.order, id)
		f := l.followers[id]
		if f == nil {
			f = &follower{id: id}
			l.followers[id] = f
		}
		f.node, f.addr, f.inSync, f.growing = r.GetPeer().GetId(), r.GetPeer().GetAddr(), r.GetInSync(), f.growing && !known
	}
	for id := range l.followers {
		if !slices.Contains(l.order, id) {
			delete(l.followers, id)
		}
	}
	l.commit()
}

// commit updates the length of the log that all required replicas have.
func (l *leadership) commit() {
	lowest := len(l.r.log)
	for _, f := range l.followers {
		if f.required() && l.p.n.c.broken != "in-sync" {
			lowest = min(lowest, f.confirmed)
		}
	}
	l.committed = max(l.committed, lowest)
	l.r.committed = l.committed
}

var (
	errUnreachable = errors.New("the node does not respond")
	errNotHere     = errors.New("the replica is not on the node, or not open")
	errDisk        = errors.New("the disk takes no writes")
)

// replicateAll sends the missing parts of the log to all followers.
func (l *leadership) replicateAll() {
	for _, id := range l.order {
		f := l.followers[id]
		if f == nil || l.ended {
			return
		}
		n, err := l.replicate(f)
		f.err, f.known = err, err == nil
		if err != nil {
			f.stableFor = 0
			continue
		}
		if n > f.confirmed || n == len(l.r.log) {
			f.lagTime = 0
		}
		f.confirmed, f.contacted = n, true
	}
	l.commit()
}

// allContacted reports whether all required followers have confirmed the log since the process
// began. Otherwise the disk may have been set back, and new writes could overwrite acknowledged
// ones. c.mu is held.
func (l *leadership) allContacted() bool {
	for _, f := range l.followers {
		if l.resumed && f.required() && !f.contacted {
			return false
		}
	}
	l.resumed = false
	return true
}

var errSetBack = errors.New("the disk was set back")

// stepDown ends the leadership because a follower has writes that the leader has lost. Another
// replica must lead. c.mu is held.
func (l *leadership) stepDown() error {
	l.p.outdated[l.r.region] = l.epoch
	l.p.stopLeading(l.r.region, l.epoch+1)
	l.p.task.Beat()
	return errSetBack
}

// replicate sends a part of the log to a follower. It returns the length of the leader's log that
// the follower then has.
func (l *leadership) replicate(f *follower) (int, error) {
	c, from := l.p.n.c, l.p.n
	if f.node == 0 || int(f.node) > len(c.nodes) {
		return 0, errUnreachable
	}
	if !slices.ContainsFunc(l.r.config.GetReplicas(), func(r *metasrvpb.ReplicaConfig) bool { return r.GetReplicaId() == f.id }) {
		return 0, errDisk // the leader has not stored the replica yet
	}
	to := c.node(f.node)
	p := to.process
	if to.addressTaken && from.asleep == nil && f.addr == to.addr() {
		return 0, l.p.refusedAt(to)
	}
	if from.asleep != nil || to.asleep != nil || p == nil || p.addr != f.addr || c.severed[pair(from.id, to.id)] {
		return 0, errUnreachable
	}
	r := p.disk.replicas[l.r.region]
	if r == nil || r.id != f.id || !p.isOpen(r.region) {
		return 0, errNotHere
	}
	if r.epoch > l.epoch {
		l.p.stopLeading(l.r.region, r.epoch)
		return 0, errStale
	}
	if r.epoch == l.epoch && r.role == leaderRole {
		return 0, errStale
	}
	if len(r.log) != len(l.r.log) || r.epoch != l.epoch || r.committed != min(l.committed, len(r.log)) {
		if to.full || to.readOnly {
			return 0, errDisk
		}
	}
	if epoch, end := r.end(); epoch == l.epoch && end > uint64(len(l.r.log)) {
		return 0, l.stepDown()
	}
	p.stopLeading(r.region, l.epoch)
	r.follow(l.epoch)
	log := l.r.log
	if to.stalled {
		log = log[:min(len(log), max(len(r.log), stalledAt))]
	}
	return r.replay(log, l.epoch, l.start, l.committed, f.required())
}

func pair(a, b uint64) [2]uint64 { return [2]uint64{min(a, b), max(a, b)} }

// updateInSync asks metasrv to change the in-sync set if followers don't keep up or have caught up.
func (l *leadership) updateInSync(passed time.Duration) {
	if l.ended {
		return
	}
	set, changes := []uint64{l.r.id}, false
	var grows []*follower
	for _, id := range l.order {
		f := l.followers[id]
		f.stableFor += passed
		if !f.known || f.confirmed < len(l.r.log) {
			f.lagTime += passed
		}
		switch {
		case f.inSync && f.lagTime > shrinkAfter && !l.p.n.c.neverShrink:
			changes = true
		case f.inSync:
			set = append(set, id)
		case f.known && f.confirmed >= l.committed && f.lagTime < growAfter && f.stableFor > growAfter:
			grows, set, changes = append(grows, f), append(set, id), true
		}
	}
	if l.pendingChange != nil || !changes {
		return
	}
	for _, f := range grows {
		f.growing = true
	}
	slices.Sort(set)
	l.pendingChange = &metasrvpb.InSyncChange{
		RegionId: l.r.region, ReplicaId: l.r.id, LeaderEpoch: l.epoch, ConfVersion: l.config.GetConfVersion(), InSyncReplicaIds: set,
	}
	if l.r.region == groupLog {
		l.p.task.Beat() // a group's writer requests its in-sync set with each report
		return
	}
	l.p.task.ChangeInSync(l.pendingChange)
}

// inSyncResult applies the result of a change of an in-sync set. A retry may be refused because the
// first attempt has succeeded. So only the in-sync set in the result counts.
func (p *process) inSyncResult(result *metasrvpb.InSyncResult) {
	p.n.c.mu.Lock()
	defer p.n.c.mu.Unlock()
	l := p.led[result.GetRegionId()]
	if l == nil || l.pendingChange == nil || l.r.id != result.GetReplicaId() || l.epoch != result.GetLeaderEpoch() {
		return
	}
	ids := slices.Sorted(slices.Values(result.GetInSyncReplicaIds()))
	if result.GetConfVersion() == l.pendingChange.GetConfVersion() {
		l.pendingChange = nil
		for _, f := range l.followers {
			f.growing, f.stableFor = f.growing && slices.Contains(ids, f.id), -time.Second
		}
		l.commit()
		return
	}
	if result.GetConfVersion() != l.pendingChange.GetConfVersion()+1 || !slices.Equal(ids, l.pendingChange.GetInSyncReplicaIds()) {
		return
	}
	config := proto.CloneOf(l.config)
	config.ConfVersion = result.GetConfVersion()
	for _, r := range config.GetReplicas() {
		r.InSync = slices.Contains(ids, r.GetReplicaId())
		r.Learner = r.GetLearner() && !r.GetInSync()
	}
	l.configure(config)
	if !p.n.full && !p.n.readOnly {
		l.r.conf, l.r.config = config.GetConfVersion(), config
	}
	p.task.Beat()
}

// states returns the states of the other replicas for a report to metasrv.
func (l *leadership) states() []*metasrvpb.ReplicaState {
	var list []*metasrvpb.ReplicaState
	for _, id := range l.order {
		f := l.followers[id]
		state := &metasrvpb.ReplicaState{
			ReplicaId: id, LogSequence: uint64(f.confirmed), CaughtUp: f.known && f.confirmed >= l.committed,
		}
		if f.confirmed > 0 && f.confirmed <= len(l.r.log) {
			state.LogEpoch = l.r.log[f.confirmed-1].epoch
		}
		if f.err != nil {
			state.Error = f.err.Error()
		}
		list = append(list, state)
	}
	return list
}
