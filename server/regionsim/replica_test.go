package regionsim

import (
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	kit "github.com/metasrv/metasrv/client/datanode"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	leaderRole   = metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER
	followerRole = metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER
	learnerRole  = metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER
)

// record is a write in the log of a replica. Replicas compare only its epoch and its index in the
// log. Only the checks use the field write.
type record struct {
	epoch, write uint64
	// host is the key of the write. inherited is set instead in a kit.InheritedEntry.
	host      string
	inherited *filled
	// hashedAt is set in a record of StartHash. It is when the hashes are finished.
	hashedAt time.Time
}

// recordBytes is the size of a record: one write capacity unit.
const recordBytes = 1024

// disk has the data that a datanode keeps after a restart.
type disk struct {
	storage  string
	replicas map[uint64]*replica // by region id
	// incarnation is the last process that has registered with this disk.
	incarnation uint64
	// rollbacks has the saved ends of logs. An operator moves them off the node at archivedAt.
	rollbacks  []*replica
	archivedAt time.Time
	// seals is replaced, but never modified.
	seals atomic.Pointer[[]kit.Seal]
}

func newDisk(storage string) *disk { return &disk{storage: storage, replicas: map[uint64]*replica{}} }

// clone returns a copy of the disk. Later a datanode can be set back to it.
func (d *disk) clone() *disk {
	old := newDisk(d.storage)
	old.incarnation, old.rollbacks = d.incarnation, slices.Clone(d.rollbacks)
	old.seals.Store(d.seals.Load())
	for region, r := range d.replicas {
		c := *r
		c.log = slices.Clone(r.log)
		old.replicas[region] = &c
	}
	return old
}

// sorted returns the replicas, sorted by region id.
func (d *disk) sorted() []*replica {
	var all []*replica
	for _, region := range slices.Sorted(maps.Keys(d.replicas)) {
		all = append(all, d.replicas[region])
	}
	return all
}

// replica is the durable part of a replica.
type replica struct {
	region, id  uint64
	role        metasrvpb.ReplicaRole
	demoted     bool
	epoch, conf uint64
	// config is replaced, but never modified.
	config *metasrvpb.RegionConfig
	table  *metasrvpb.Table
	// reached is the length of the log before the disk was set back. Only the checks use it.
	reached int
	// start is the length of the log at the beginning of the current leader epoch.
	start int
	log   []record
	// committed is the length of the part of the log that can never be removed.
	committed int
	// filled is nil until the first copy of a target is complete.
	filled *filled
	// damagedIn is the process that has found the replica damaged. The next one can open it again.
	damagedIn *process
	// corruption is added to the hashes of the replica.
	corruption byte
}

var errDiverged = errors.New("the replica would have to take back what is committed")

func (r *replica) applyConfig(c *metasrvpb.RegionConfig) {
	r.epoch, r.conf, r.config = c.GetLeaderEpoch(), c.GetConfVersion(), c
}

func (r *replica) leads() bool { return r.role == leaderRole && !r.demoted }

// end returns the epoch and the number of the last record.
func (r *replica) end() (epoch, sequence uint64) {
	if len(r.log) == 0 {
		return 0, 0
	}
	return r.log[len(r.log)-1].epoch, uint64(len(r.log))
}

// maxRecords limits the records that a follower accepts in one call of replay.
const maxRecords = 200

// replay copies a part of the leader's log to the replica. start is the length of the leader's log
// at the beginning of its epoch. replay returns the length of the leader's log that the replica
// then has, and the records that it has lost.
//
// The replica may have more records of the same epoch than the given log. They stay, because a late
// message must not remove writes.
func (r *replica) replay(log []record, epoch uint64, start, committed int, required bool) (end int, removed []record, err error) {
	keep := len(r.log)
	if keep > start && r.log[start].epoch != epoch {
		keep = start
	}
	common := min(keep, len(log))
	for common > 0 && r.log[common-1].epoch != log[common-1].epoch {
		common--
	}
	if common < len(log) {
		keep = min(keep, common)
	}
	if keep < r.committed {
		if required {
			return 0, nil, errDiverged
		}
		keep, common, r.committed = 0, 0, 0 // the replica is replaced by a new copy
	}
	end, removed = min(common+maxRecords, len(log)), slices.Clone(r.log[keep:])
	r.log = append(r.log[:keep], log[common:end]...)
	r.committed = max(r.committed, min(committed, end))
	return end, removed, nil
}
