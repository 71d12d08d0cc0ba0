package machine

import (
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// EntryVersion is the highest command version that this build can execute. New entries are written
// at the cluster version, which stays lower until all members are upgraded.
const EntryVersion = 6

// FirstVersion is the initial command version, and the default for records without a version.
const FirstVersion = 1

// TooOldError means that this build is too old for the state or for a log entry. The member's data
// is intact.
type TooOldError struct{ Need, Known uint32 }

func (e *TooOldError) Error() string {
	return fmt.Sprintf("it needs command version %d, but this build of metasrv knows only versions up to %d. "+
		"Install the release of metasrv that the other members run, and start this member again. Its data is intact", e.Need, e.Known)
}

// SetMaxCommandVersion overrides the highest supported command version, to simulate an older or
// newer build.
func (m *Machine) SetMaxCommandVersion(version uint32) { m.maxVersion = version }

// checkVersion returns a TooOldError if the given command version is not supported.
func (m *Machine) checkVersion(version uint32) error {
	if version > m.maxVersion {
		return &TooOldError{Need: version, Known: m.maxVersion}
	}
	return nil
}

// Versioned is implemented by appliers whose commands were added or extended after FirstVersion.
type Versioned interface {
	// Since returns the command version that introduced kind. 0 means FirstVersion.
	Since(kind storagepb.CommandKind) uint32
	// Needs returns the minimum command version for the given payload. It is at least Since(kind).
	Needs(kind storagepb.CommandKind, payload proto.Message) uint32
}

// IntroducedInVersion returns the command version that introduced kind, or 0 if no applier handles
// it. It is safe for concurrent use.
func (m *Machine) IntroducedInVersion(kind storagepb.CommandKind) uint32 {
	return m.handlers[kind].sinceVersion
}

func introducedInVersion(applier state.Applier, kind storagepb.CommandKind) uint32 {
	if v, ok := applier.(Versioned); ok {
		return max(v.Since(kind), FirstVersion)
	}
	return FirstVersion
}

// RequiredVersion returns the minimum command version for the given kind and payload, or 0 if no
// applier handles kind. It is safe for concurrent use.
func (m *Machine) RequiredVersion(kind storagepb.CommandKind, payload proto.Message) uint32 {
	since := m.IntroducedInVersion(kind)
	if v, ok := m.handlers[kind].applier.(Versioned); ok && since > 0 {
		return max(since, v.Needs(kind, payload))
	}
	return since
}

// NewPayload returns an empty payload message for the given command kind, or nil if its type is
// unknown.
func (m *Machine) NewPayload(kind storagepb.CommandKind) proto.Message {
	if a, ok := m.handlers[kind].applier.(interface {
		NewPayload(storagepb.CommandKind) proto.Message
	}); ok {
		return a.NewPayload(kind)
	}
	return nil
}

// clusterVersionField is the protobuf field number of storagepb.ClusterRecord.version.
const clusterVersionField = 10

// storedClusterVersion returns the cluster version stored in v. It decodes only that field, because
// a record written by a newer build may have unknown fields, which a full decode rejects.
func storedClusterVersion(v Getter) uint32 {
	record, _ := v.Get(clusterKey)
	version, _ := state.Field(record, clusterVersionField)
	return max(uint32(version), FirstVersion)
}

// CommandVersion returns the highest command version that member supports.
func CommandVersion(member *storagepb.MemberRecord) uint32 {
	return max(member.GetCommandVersion(), FirstVersion)
}

// setClusterVersion raises the cluster version. Downgrades are rejected, because the log already
// contains entries of the current version.
func (m *Machine) setClusterVersion(tx state.Tx, c *storagepb.SetClusterVersion) (*emptypb.Empty, error) {
	cluster := Cluster(tx)
	current := tx.ClusterVersion()
	if cluster == nil || c.From != current || c.Version <= current {
		return nil, metasrv.ErrClusterVersion.With("the cluster has version %d, so it can't go from %d to %d", current, c.From, c.Version)
	}
	for _, member := range Members(tx) {
		if known := CommandVersion(member); known < c.Version {
			return nil, metasrv.ErrClusterVersion.With("the cluster can't go to version %d, because member %s (%s) knows only versions up to %d",
				c.Version, member.Id, member.Version, known)
		}
	}
	if err := m.checkVersion(c.Version); err != nil {
		return nil, err
	}
	cluster.Version = c.Version
	tx.Put(clusterKey, state.Encode(cluster))
	m.pos.Version = c.Version
	return &emptypb.Empty{}, nil
}
