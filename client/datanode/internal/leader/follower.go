package leader

import (
	"errors"
	"fmt"
	"strings"
	"time"

	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Follower is what a Leader knows about another replica. Either one exclusive request to it is in
// flight, from BeginSend until Leader.Receive, or any number of batches: see BeginBatch.
type Follower struct {
	l      *Leader
	config *metasrvpb.ReplicaConfig
	// backlog is the end of the leader's log when the follower was added.
	backlog uint64
	// joining is true while the leader asks metasrv to add the replica to the in-sync set, or is
	// about to.
	joining bool
	// target and targetSchema are the leader's log end and schema version when the last request
	// began. keepsUp is true if that request has reached target.
	target, targetSchema uint64
	keepsUp              bool
	// verifies is true if the leader was verified and had a lease when the last request began.
	// verified is true if that holds for the last request with an Ack.
	verifies, verified bool
	// match is the last Ack. matchKnown is false after a failure. compared is true from the first
	// Ack on, which would have shown that the leader runs on an old copy of its disk.
	match                Position
	matchKnown, compared bool
	// schemaVersion is from the last Ack.
	schemaVersion uint64
	// incarnation is the process that has sent the last Ack, at ackedAt. trustedIncarnation is its
	// value at the last moment at which the leader had a lease.
	incarnation, trustedIncarnation uint64
	ackedAt                         time.Time
	// stageToken is from the last Ack of an exclusive request.
	stageToken uint64
	// A probe is a request that is wanted although nothing is missing. These fields count them.
	probesWanted, probesSent, probesAnswered uint64
	// joinProbe is the probe to which it must have responded before it joins the in-sync set.
	joinProbe uint64
	// err is the error of the last request. nodeSilent is true if the follower's node has long sent
	// no Ack for any region.
	err        error
	nodeSilent bool
	// excluded is true while metasrv advises against waiting for the follower.
	excluded bool
	// disconnected is true from a broken connection until the next Ack.
	disconnected bool
	// stalledFor is how long the follower has lagged without storing more. stableFor is the time
	// since its last failure, and silentFor since its last Ack.
	stalledFor, stableFor, silentFor time.Duration
	// transferredFor is the part of stalledFor that has passed until transferredAt, when a request
	// last advanced through the network.
	transferredFor time.Duration
	transferredAt  time.Time
	// failures counts the requests that have failed since the follower has last stored more.
	failures int
	pipeline pipeline
}

// ID returns the follower's replica id.
func (f *Follower) ID() uint64 { return f.config.GetReplicaId() }

// Peer returns the follower's node and address.
func (f *Follower) Peer() *metasrvpb.Peer { return f.config.GetPeer() }

// configure applies the follower's part of a configuration. With endJoin, writes wait for the
// follower only if config has it in sync.
func (f *Follower) configure(config *metasrvpb.ReplicaConfig, endJoin bool) {
	was := f.inSync() || f.joining
	f.config = config
	f.joining = f.joining && !endJoin
	if was && !f.inSync() && !f.joining { // it must show again that it keeps up
		f.matchKnown = false
		f.stableFor = 0
	}
	if !f.inSync() {
		f.pipeline.open = false
	}
	f.l.out.Send = append(f.l.out.Send, f)
}

// inSync reports whether the follower counts towards the minimum of in-sync replicas.
func (f *Follower) inSync() bool { return f.config.GetInSync() && !f.config.GetEligible() }

// required reports whether the follower must store an entry before it is committed. That includes
// an eligible follower, because metasrv may elect it.
func (f *Follower) required() bool { return f.config.GetInSync() || f.joining }

// hasSchema reports whether the follower has acknowledged the leader's schema.
func (f *Follower) hasSchema() bool { return f.schemaVersion >= f.l.schemaVersion }

// caughtUp reports whether the follower has all writes that may be acknowledged.
func (f *Follower) caughtUp() bool {
	return f.matchKnown && f.hasSchema() && f.match.Seq >= f.l.LastAcknowledged().Seq
}

// idle reports whether the follower has the whole log and the schema.
func (f *Follower) idle() bool { return f.matchKnown && f.hasSchema() && f.match.Seq >= f.l.last }

// probe asks for a request that begins after the call, and returns its number.
func (f *Follower) probe() uint64 {
	f.probesWanted++
	f.l.out.Send = append(f.l.out.Send, f)
	return f.probesWanted
}

// NeedsSend reports whether the follower needs an exclusive request.
func (f *Follower) NeedsSend() bool {
	// The request could verify a restarted follower that lacks the entries of an Ack in flight.
	if f.pipeline.open || f.pipeline.inFlight > 0 {
		return false
	}
	return !f.idle() || f.probesSent != f.probesWanted
}

// BeginSend returns NeedsSend. If that is true, Leader.Receive must follow.
func (f *Follower) BeginSend(now Now) (due bool) {
	if !f.NeedsSend() {
		return false
	}
	f.probesSent = f.probesWanted
	f.target = f.l.last
	f.targetSchema = f.l.schemaVersion
	f.verifies = f.l.verified && now.Lease.Valid
	if !f.l.verified { // this request must not arrive after an offer
		f.stageToken = 0
	}
	return true
}

// Progress says what to send to a follower. See datanode.Progress for the other fields.
type Progress struct {
	// Route lacks the cluster and the schema. NeedsSchema is true if the schema must be added.
	Route                   *datanodepb.Route
	NeedsSchema             bool
	Match                   Position
	Known, Required, InSync bool
	Committed, Backlog      uint64
}

// Progress returns what to send now.
func (f *Follower) Progress() Progress {
	l := f.l
	p := Progress{Match: f.match, Known: f.matchKnown, Committed: l.committed, Required: f.required(), InSync: f.config.GetInSync()}
	p.NeedsSchema = l.schemaVersion != 0 && (!f.hasSchema() || f.err != nil)
	p.Route = &datanodepb.Route{
		NodeId: f.Peer().GetId(), RegionId: uint64(l.region), ReplicaId: f.ID(), LeaderEpoch: l.epoch,
		SchemaVersion: l.schemaVersion, LogSequence: new(l.last), Awaited: p.Required && p.Known,
	}
	f.addForks(p.Route)
	if f.config.GetLearner() && !f.required() {
		p.Backlog = f.backlog
	}
	return p
}

// Response is the outcome of a request to a follower.
type Response struct {
	Ack *datanodepb.Ack
	// LogEnd is the last entry that the leader had stored when Ack arrived, or later. It includes a
	// write that was being stored at that time.
	LogEnd uint64
	// Err is not nil after a failure. Disconnected is true if the connection was refused or has
	// broken. Epoch is the follower's epoch, if it has refused the route. Contradicts is true if
	// the function of that name or Staging.Follow was its reason.
	Err          error
	Disconnected bool
	Epoch        uint64
	Contradicts  bool
}

// Receive ends the exclusive request to f. It reports whether the next one may follow at once.
func (l *Leader) Receive(f *Follower, r Response, now Now) (again bool) {
	f.err = l.checkResponse(f, r)
	f.disconnected = f.err != nil && (f.disconnected || r.Disconnected)
	if f.err == nil {
		again = f.acknowledge(r.Ack, now.Time)
		f.openPipeline(r.Ack)
	} else {
		f.forgetMatch()
		f.stableFor = 0
		f.failures++
	}
	l.notifyUnlessEnded(now)
	return again
}

// forgetMatch follows a failed request. A failed probe leaves an in-sync follower electable,
// because it has missed nothing.
func (f *Follower) forgetMatch() { f.matchKnown = f.idle() && f.inSync() }

// notifyUnlessEnded is notify, unless the waiting requests are about to end with the leadership.
func (l *Leader) notifyUnlessEnded(now Now) {
	if l.out.NewerEpoch == 0 && l.out.Resign == nil {
		l.notify(now)
	}
}

// checkResponse returns nil if r has an Ack that counts. It also decides when to stop leading.
func (l *Leader) checkResponse(f *Follower, r Response) error {
	switch end := r.Ack.GetLogSequence(); {
	case r.Err != nil:
		if r.Epoch > l.epoch {
			l.out.NewerEpoch = r.Epoch
		} else if r.Contradicts {
			l.out.Resign = r.Err
		}
		return r.Err
	case r.Ack == nil:
		return errors.New("CatchUp has returned no Ack")
	case r.Ack.GetSchemaVersion() < f.targetSchema:
		return fmt.Errorf("it has not stored schema version %d", f.targetSchema)
	case end > l.inherited.Seq && r.Ack.GetLogEpoch() != l.epoch:
		return fmt.Errorf("it has kept entry %d of epoch %d, which the region leader lacks", end, r.Ack.GetLogEpoch())
	case end > r.LogEnd:
		l.out.Resign = fmt.Errorf("region %s: the data folder is an older copy, or has lost a write in a power failure: "+
			"it has the region leader's writes up to %d, replica %d has them up to %d",
			l.region, r.LogEnd, f.ID(), end)
		return l.out.Resign
	}
	return nil
}

// acknowledge records an Ack, and reports whether it has anything new.
func (f *Follower) acknowledge(ack *datanodepb.Ack, at time.Time) (news bool) {
	match := Position{ack.GetLogEpoch(), ack.GetLogSequence()}
	news = !f.matchKnown || match != f.match || f.probesAnswered < f.probesSent || ack.GetSchemaVersion() > f.schemaVersion
	if match.Seq > f.match.Seq || match.Seq >= f.l.last {
		f.noteProgress()
	}
	f.match = match
	f.matchKnown = true
	f.compared = true
	f.verified = f.verifies
	f.keepsUp = match.Seq >= f.target
	f.schemaVersion = ack.GetSchemaVersion()
	f.probesAnswered = f.probesSent
	f.incarnation = ack.GetIncarnation()
	f.stageToken = ack.GetStageToken()
	f.noteContact(at)
	return news
}

// noteProgress records that the follower has stored more, or has the whole log.
func (f *Follower) noteProgress() {
	f.stalledFor = 0
	f.transferredFor = 0
	f.failures = 0
}

// noteContact records the arrival of an Ack.
func (f *Follower) noteContact(at time.Time) {
	f.ackedAt = at
	f.silentFor = 0
	f.nodeSilent = false
}

// ReplicaStates describes the followers for a heartbeat.
func (l *Leader) ReplicaStates() (list []*metasrvpb.ReplicaState) {
	for _, f := range l.followers {
		state := &metasrvpb.ReplicaState{ReplicaId: f.ID(), LogEpoch: f.match.Epoch, LogSequence: f.match.Seq, CaughtUp: f.caughtUp()}
		if f.err != nil && !f.matchKnown {
			state.Error = strings.ToValidUTF8(f.err.Error(), "?")
		}
		list = append(list, state)
	}
	return list
}
