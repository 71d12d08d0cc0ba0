package leader

import (
	"errors"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	roleLeader   = metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER
	roleFollower = metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER
)

// writes is a set of writes, with a bit for each.
type writes uint64

type entry struct {
	epoch uint64
	write writes
}

// entries is a log. It is never changed in place.
type entries []entry

func (log entries) end() Position {
	if len(log) == 0 {
		return Position{}
	}
	return Position{log[len(log)-1].epoch, uint64(len(log))}
}

func (log entries) writes() (all writes) {
	for _, e := range log {
		all |= e.write
	}
	return all
}

// disk is what a node keeps over a restart. replica is 0 if it has none.
type disk struct {
	replica, epoch, schema uint64
	role                   metasrvpb.ReplicaRole
	config                 *metasrvpb.RegionConfig
	log                    entries
	// staged follows log.
	staged entries
}

// node models a datanode with at most one replica.
type node struct {
	*simulation
	id uint64
	disk
	// image is an earlier state of the disk, or nil.
	image    *disk
	setBacks int
	// received has all writes that it has ever stored as a follower.
	received writes
	// ignoresSchemas makes it a program that stores entries without their schema.
	ignoresSchemas bool
	// acceptsPipelining is false for an earlier release.
	acceptsPipelining bool
	// These cut the links to metasrv and to other nodes.
	noMetasrv, noPeers bool
	// heartbeats counts those of all processes.
	incarnation, heartbeats uint64
	process
}

// process is what a node loses in a restart.
type process struct {
	origin        Origin
	followed      Followed
	staging       Staging
	resignedEpoch uint64
	leading       *leadership
}

// leadership is the host of a Leader on a node.
type leadership struct {
	*driver
	node *node
	// leasedAt is when the last heartbeat was sent that got a response. covered is true if that
	// response had a lease. leaseEnd is zero before the first lease.
	leasedAt, leaseEnd time.Time
	covered            bool
	// change is sent with each heartbeat until it has a result.
	change *metasrvpb.InSyncChange
}

func (l *leadership) now() Now {
	now := l.node.time
	return Now{now, Lease{
		Granted: !l.leaseEnd.IsZero(), Valid: now.Before(l.leaseEnd),
		Required: !l.node.leaseFree, Optional: l.node.leaseFree && l.covered,
	}}
}

func (l *leadership) later(task func()) { l.node.later(task) }

func (l *leadership) handle(out Output) {
	n := l.node
	n.origin.Verified = n.origin.Verified || out.Verified
	if out.Change != nil {
		n.note("node %d asks for %v", n.id, out.Change)
		l.change = out.Change
		n.later(n.heartbeat)
	}
	if fork := out.Change.GetFork(); fork != nil {
		n.origin.RequestedFork = fork.GetLeaderEpoch()
	}
	if out.Resign != nil {
		n.reached["a leader resigns"]++
		n.resignedEpoch = l.epoch
	}
	if out.Resign != nil || out.NewerEpoch != 0 {
		n.stopLeading()
	}
}

// follow stores all or a part of a leader's log.
func (n *node) follow(route *datanodepb.Route, log entries) Response {
	epoch := route.GetLeaderEpoch()
	if n.replica != route.GetReplicaId() {
		return Response{Err: errors.New("no such replica")}
	}
	if !IsForProcess(route, n.incarnation) {
		return Response{Err: errors.New("another process")}
	}
	if !MayFollow(route, n.epoch, n.role) || Contradicts(route, n.log.end()) {
		return Response{Err: errors.New("invalid route"), Epoch: n.epoch, Contradicts: Contradicts(route, n.log.end())}
	}
	if n.staging.Follow(route, n.epoch, n.log.end()) != 0 {
		n.reached["a leader lacks a staged write"]++
		return Response{Err: errors.New("lost write"), Epoch: n.epoch, Contradicts: true}
	}
	if epoch > n.epoch {
		n.stopLeading()
		n.storeEpoch(epoch)
		n.role = roleFollower
	}
	if !n.ignoresSchemas {
		n.schema = max(n.schema, route.GetSchemaVersion())
	}
	forks := slices.Concat(route.GetForks(), n.config.GetForks())
	n.save(forks)
	n.followed = Followed{epoch, forks}
	n.store(epoch, log)
	n.received |= n.log.writes()
	end := n.log.end()
	n.note("node %d follows epoch %d up to %v", n.id, epoch, format(end))
	n.origin.Verified = VerifiedByFollowing(n.origin.Verified, route, end.Seq)
	ack := &datanodepb.Ack{LogEpoch: end.Epoch, LogSequence: end.Seq, SchemaVersion: n.schema, Incarnation: n.incarnation}
	if n.acceptsPipelining {
		ack.AcceptsPipelining = true
		ack.StageToken = n.staging.Token()
	}
	return Response{Ack: ack}
}

// store does what datanode.Node.Follow asks of a Store. A log that ends in the leader's epoch
// counts as a part of the leader's log.
func (n *node) store(epoch uint64, log entries) {
	common := len(n.log)
	if n.log.end().Epoch != epoch {
		common = 0
		for common < min(len(log), len(n.log)) && log[common].epoch == n.log[common].epoch {
			common++
		}
		n.checkTruncation(n, n.log[common:].writes(), epoch)
	}
	missing := log[min(common, len(log)):]
	if n.chance(20) {
		missing = missing[:n.random.IntN(len(missing)+1)]
	}
	n.log = slices.Concat(n.log[:common], missing)
	if len(missing) > 0 {
		n.staged = nil
	}
}

// save puts the writes that forks have left behind into the rollback folder.
func (n *node) save(forks []*metasrvpb.Fork) {
	if after := SaveAfter(n.log.end(), n.followed, forks); after != n.log.end() {
		n.note("node %d saves its log after %v", n.id, format(after))
		// As in the stores, a log that lacks the position is saved whole.
		lacks := after.Seq > 0 && (after.Seq > uint64(len(n.log)) || n.log[after.Seq-1].epoch != after.Epoch)
		for i, e := range n.log {
			if lacks || (Position{e.epoch, uint64(i + 1)}).isAfter(after) {
				n.saved |= e.write
			}
		}
		if lost := n.saved & n.lostOffers; lost != 0 {
			n.failf("node %d saves the writes %v, which only a leader's power failure has left behind", n.id, lost)
		}
	}
}

// assign executes an instruction with config, unless it is outdated.
func (n *node) assign(replica uint64, config *metasrvpb.RegionConfig) {
	epoch := config.GetLeaderEpoch()
	leads := config.GetLeaderReplicaId() == replica
	if n.replica != replica || epoch < n.epoch || config.GetConfVersion() < n.config.GetConfVersion() || leads && epoch <= n.resignedEpoch {
		return
	}
	if epoch > n.epoch {
		n.stopLeading()
	}
	if config.GetConfVersion() > n.config.GetConfVersion() {
		n.note("node %d stores version %d", n.id, config.GetConfVersion())
	}
	n.storeEpoch(epoch)
	n.role = roleFollower
	n.config = n.origin.ConfigToStore(config)
	if leads {
		n.role = roleLeader
		n.lead()
	}
}

// lead makes the leadership match the disk.
func (n *node) lead() {
	if n.leading == nil {
		n.note("node %d leads epoch %d from %v", n.id, n.epoch, format(n.log.end()))
		n.recordLeader(n)
		n.leading = &leadership{node: n}
		n.leading.driver = newDriver(n.leading, Start{
			Replica: metasrv.ReplicaID(n.replica), Epoch: n.epoch, Config: n.config, LogEnd: n.log.end(), SchemaVersion: n.schema, Origin: n.origin,
		})
	}
	l := n.leading
	l.Configure(n.config, l.now())
	l.flush()
}

func (n *node) stopLeading() {
	if n.leading != nil {
		n.leading.ended = true
		n.leading = nil
	}
}

func (n *node) restart() {
	n.note("node %d restarts", n.id)
	n.stopLeading()
	n.keepStaged()
	n.incarnation++
	n.process = process{origin: Origin{StartConfig: n.config}}
	if n.role == roleLeader {
		n.lead()
	}
}

func (n *node) tick(elapsed time.Duration) {
	l := n.leading
	if l == nil {
		return
	}
	l.fireTimers()
	stalled := l.Tick(elapsed, nil)
	l.Reconcile(l.now(), stalled, &Budget{Joins: 1, Probes: 1})
	if n.ticks%int(ProbeInterval/tickInterval) == 0 {
		prober := NewNodeProber()
		prober.Collect(l.Leader)
		prober.Probe(l.Leader, n.time)
	}
	l.flush()
}

// heartbeat sends a report. The parts of its response travel by themselves.
func (n *node) heartbeat() {
	l := n.leading
	n.heartbeats++
	r := report{node: n, incarnation: n.incarnation, sequence: n.heartbeats, disk: n.disk, sentAt: n.time, leadership: l}
	r.resigned = n.role == roleLeader && n.epoch <= n.resignedEpoch
	if l != nil {
		r.change = l.change
	}
	n.transmit(n.reachesMetasrv, nil, func() { n.metasrv.receive(r) })
}

func (n *node) reachesMetasrv() bool { return !n.noMetasrv }

// takeLease handles the response to r, which has a lease if covered is true.
func (n *node) takeLease(r report, covered bool) {
	l := r.leadership
	if l == nil || r.sentAt.Before(l.leasedAt) {
		return
	}
	l.leasedAt, l.covered = r.sentAt, covered
	if covered {
		l.leaseEnd = r.sentAt.Add(leaseLength)
	}
}

func (n *node) takeResult(result *metasrvpb.InSyncResult) {
	l := n.leading
	if l == nil {
		return
	}
	n.note("node %d gets the result %v", n.id, result)
	if l.change == result.GetChange() {
		l.change = nil
	}
	config := l.ReceiveResult(result, l.now())
	l.flush()
	if config != nil {
		n.later(func() {
			if !l.ended {
				n.assign(n.replica, config)
			}
		})
	}
}
