package recorder

import (
	"fmt"
	"strings"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// The keys of the conditions of the cluster.
const (
	leaderKey         = "leader"
	versionKey        = "version"
	quarantineKey     = "quarantine"
	sessionTTLKey     = "session-ttl"
	memberPrefix      = "member/"
	memberBuildPrefix = "member-build/"
)

// Leaderless describes the time before a term in which its member knew no metasrv leader. It is
// zero for an ordinary election.
type Leaderless struct {
	Since time.Time
	// Silent has the members that didn't respond to this member.
	Silent []string
}

// recordElection records the beginning of the term.
func (r *Recorder) recordElection(leaderless Leaderless) {
	id := r.member.ID()
	e := newEvent(classCluster, "leader_elected", "member %s became the metasrv leader in term %d", id, r.term.Number).withMember(id)
	previous, changed := r.conditions.set(leaderKey, id)
	if changed && previous != "" {
		e.Event.Message += ", after member " + previous
	}
	if !leaderless.Since.IsZero() && previous != "" {
		lasted := time.Since(leaderless.Since)
		outage := newEvent(classCluster, "leader_missing", "member %s knew no metasrv leader for at least %s", id, rounded(lasted))
		if len(leaderless.Silent) > 0 {
			outage.Event.Message += ", and got no response from " + strings.Join(leaderless.Silent, ", ")
		}
		outage.Event.TimeMs = e.Event.TimeMs
		r.queue.add(outage.withMember(id).withSeverity(severityError).withDuration(lasted))
	}
	r.queue.add(e)
}

// observeCluster records the changes of the system records, which the feed lacks.
func (r *Recorder) observeCluster(v state.View) {
	r.observeQuarantine(machine.QuarantineRecord(v))
	r.observeMembers()
	// A new cluster begins with the first version, and without a time to live.
	previous, changed := r.conditions.set(versionKey, fmt.Sprint(v.ClusterVersion()))
	if changed && previous != "" && previous != fmt.Sprint(machine.FirstVersion) {
		r.queue.add(newEvent(classCluster, "cluster_upgraded", "the cluster version rose from %s to %d", previous, v.ClusterVersion()))
	}
	if ttl := machine.ConfiguredSessionTTL(v); ttl > 0 {
		if previous, changed := r.conditions.set(sessionTTLKey, ttl.String()); changed && previous != "" {
			r.queue.add(settingChanged("the time to live of sessions", previous, ttl.String()))
		}
	}
}

func (r *Recorder) observeQuarantine(q *storagepb.Quarantine) {
	if q == nil {
		if _, changed := r.conditions.set(quarantineKey, ""); changed {
			r.queue.add(newEvent(classCluster, "restore_confirmed", "the restored state was confirmed, and the quarantine ended"))
		}
		return
	}
	if _, changed := r.conditions.set(quarantineKey, fmt.Sprint(q.SinceMs)); changed {
		e := newEvent(classCluster, "restore_began", "the state was restored, and is in quarantine. Later changes and their events are lost: %s", q.Origin)
		r.queue.add(e.withSeverity(severityWarning))
	}
}

func (r *Recorder) observeMembers() {
	record := func(kind, id, text string) {
		if r.conditions.known[leaderKey] != nil { // the first members of a log are no news
			r.queue.add(newEvent(classCluster, kind, "member %s %s", id, text).withMember(id))
		}
	}
	current := map[string]bool{}
	for _, m := range r.member.Members() {
		id, role := m.Record.GetId(), "a non-voter at "+m.Record.GetRaftAddr()
		if m.Voter {
			role = "a voter at " + m.Record.GetRaftAddr()
		}
		current[memberPrefix+id] = true
		switch previous, changed := r.conditions.set(memberPrefix+id, role); {
		case previous == "":
			record("member_added", id, "was added as "+role)
		case changed:
			record("member_changed", id, "became "+role)
		}
		build := m.Record.GetVersion()
		if previous, changed := r.conditions.set(memberBuildPrefix+id, build); changed && previous != "" && build != "" {
			record("member_changed", id, "changed from version "+previous+" to "+build)
		}
	}
	if len(current) == 0 { // raft has shut down
		return
	}
	for _, key := range r.conditions.absent(memberPrefix, current) {
		id := strings.TrimPrefix(key, memberPrefix)
		r.conditions.set(key, "")
		r.conditions.set(memberBuildPrefix+id, "")
		record("member_removed", id, "was removed")
	}
}
