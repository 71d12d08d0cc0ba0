package datanode

import (
	"cmp"
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/internal/leader"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	leaderRole   = metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER
	followerRole = metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER
	learnerRole  = metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER
)

// Route names the replica that a request is for. Send it with each request, as protobuf or JSON.
type Route = datanodepb.Route

// Ack is a follower's response to its region leader. Send it back as protobuf or JSON.
type Ack = datanodepb.Ack

// Position identifies a log entry, like a term and an index in Raft. Seq counts from 1, across all
// epochs. Two logs that contain the same Position are identical up to it.
type Position struct{ Epoch, Seq uint64 }

// Compare orders positions by Epoch, and then by Seq. Its result is like that of cmp.Compare.
func (p Position) Compare(other Position) int {
	return cmp.Or(cmp.Compare(p.Epoch, other.Epoch), cmp.Compare(p.Seq, other.Seq))
}

// Assignment is the role that a replica has in its region. It must survive a crash.
type Assignment struct {
	Role metasrvpb.ReplicaRole
	// Demoted is true if the replica has led in Epoch, and has stopped.
	Demoted bool
	// Epoch may be newer than Config, if a region leader has named it.
	Epoch, ConfVersion uint64
	// Config is shared and must not be modified.
	Config *metasrvpb.RegionConfig
}

// Leads reports whether the replica is the leader of its epoch, and is not demoted.
func (a Assignment) Leads() bool { return a.Role == leaderRole && !a.Demoted }

func (a Assignment) equal(b Assignment) bool {
	sameConfig := proto.Equal(a.Config, b.Config)
	a.Config = b.Config
	return sameConfig && a == b
}

// assignmentIn returns the role that config gives to a replica.
func assignmentIn(config *metasrvpb.RegionConfig, id metasrv.ReplicaID) Assignment {
	a := Assignment{Role: followerRole, Epoch: config.GetLeaderEpoch(), ConfVersion: config.GetConfVersion(), Config: config}
	if config.GetLeaderReplicaId() == uint64(id) {
		a.Role = leaderRole
	} else if leader.ReplicaIn(config, uint64(id)).GetLearner() {
		a.Role = learnerRole
	}
	return a
}

func (a Assignment) checkNotStale(epoch, conf uint64) error {
	if epoch < a.Epoch || epoch == a.Epoch && conf < a.ConfVersion {
		return fmt.Errorf("%w: the instruction names leader_epoch %d, conf_version %d; the replica is at %d, %d",
			ErrStaleEpoch, epoch, conf, a.Epoch, a.ConfVersion)
	}
	return nil
}

// ReplicaState is the durable state of a replica at one moment.
type ReplicaState struct {
	Region metasrv.RegionID
	ID     metasrv.ReplicaID
	// Table is the definition that the replica was created with, or got by SchemaStore.SetTable. A
	// restore of metasrv needs it. If it wasn't stored, splits need at least id, name and schema.
	Table *metasrvpb.Table
	Assignment
	// LogEnd is the last durable entry, or zero.
	LogEnd Position
	// Damage is why the replica can't be read, or nil. A damaged replica is not served, and needs
	// only Region and ID. metasrv rebuilds it at once, unless Damage is an ErrDiskNotWritable.
	Damage error
}

// Store is the storage under a Manager. It has at most one replica of each region. Its methods must
// be safe for concurrent use, and the methods without a context must not wait for the disk, except
// ProbeDisk.
//
// For one region, Create, Assign, Drop and the callbacks of Write and Follow run one at a time.
// Each of them must be durable when it returns.
type Store interface {
	// Regions lists the regions that have a replica here, in a stable order.
	Regions() []metasrv.RegionID
	// State returns the replica of a region, and whether there is one.
	State(region metasrv.RegionID) (ReplicaState, bool)
	// FillStat adds the approximate size and row count to the report of a replica.
	FillStat(stat *metasrvpb.RegionStat)
	// Create creates an empty replica.
	Create(ctx context.Context, state ReplicaState) error
	// Assign replaces the Assignment of a replica.
	Assign(ctx context.Context, region metasrv.RegionID, a Assignment) error
	// Drop deletes a replica with its data.
	Drop(ctx context.Context, state ReplicaState) error
	// CatchUp is like Replica.CatchUp.
	CatchUp(ctx context.Context, f *Follower) (*Ack, error)
	// ProbeDisk tests whether the disk accepts writes. See Folder.ProbeDisk.
	ProbeDisk() error
	// LastDiskError returns the result of the last ProbeDisk.
	LastDiskError() error
}

// StateHash is the hash of a replica's state at a log entry. The zero value means none yet.
type StateHash struct {
	Seq uint64
	Sum []byte
	// Err is why the entry has no Sum.
	Err error
}

// Verifier is a Replica whose state metactl region verify can compare with the other replicas.
type Verifier interface {
	// StartHash runs on the region leader. It appends a log entry at which every replica hashes its
	// state in the background, and returns its number. It calls Node.Write with route by itself. It
	// returns an error that wraps errors.ErrUnsupported if the engine offers no hash.
	StartHash(ctx context.Context, route *Route) (seq uint64, err error)
	// LastHash returns the last finished hash. It survives restarts, and doesn't wait for the disk.
	LastHash() StateHash
}

// HashStore is a Store with the methods of a Verifier for each replica.
type HashStore interface {
	StartHash(ctx context.Context, route *Route) (seq uint64, err error)
	LastHash(region metasrv.RegionID) StateHash
}
