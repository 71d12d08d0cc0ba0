package heartbeat

import (
	"iter"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	"github.com/metasrv/metasrv/heartbeat/succession"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Registrations caches decoded node registrations, to speed up the many lookups during table
// creation. It is not safe for concurrent use.
type Registrations = registry.Registrations

// Limits, command versions and key prefixes of the records. Package [registry] describes them.
const (
	MaxNodeInfoBytes        = registry.MaxNodeInfoBytes
	AbilitiesMinVersion     = registry.AbilitiesMinVersion
	SharedStorageMinVersion = registry.SharedStorageMinVersion
	AddressStateMinVersion  = registry.AddressStateMinVersion
	ForgetNodesMinVersion   = registry.ForgetNodesMinVersion
	NodePrefix              = registry.NodePrefix
	GroupPrefix             = registry.GroupPrefix
)

// NewApplier returns the state machine handlers for the node, group and cohort commands.
// REGISTER_NODE and SET_NODE_STATE return a RegisterNodeResult. CONFIRM_ADDRESSES, STORE_WATERMARKS
// and RAISE_DATA_VERSION return nothing. Each other command has a result message of its own.
func NewApplier() state.Applier { return registry.NewApplier() }

// HasUnannouncedAddress reports whether the node's current address may not have been propagated to
// the other replicas of its regions yet.
func HasUnannouncedAddress(record *storagepb.NodeRecord) bool {
	return registry.HasUnannouncedAddress(record)
}

// SetDrain sets the node's drain state within tx, and returns the previous state. It returns
// ErrNodeNotFound if the node is not registered.
func SetDrain(tx state.Tx, id metasrv.NodeID, drain metasrvpb.NodeDrain) (before metasrvpb.NodeDrain, err error) {
	return registry.SetDrain(tx, id, drain)
}

// Remove deletes the node's registration within tx, and leaves a tombstone so that its id is never
// reused. It returns ErrNodeNotFound if the node is not registered.
func Remove(tx state.Tx, id metasrv.NodeID) error { return registry.Remove(tx, id) }

// Removed reports whether the node was permanently removed from the cluster.
func Removed(v state.View, id metasrv.NodeID) bool { return registry.Removed(v, id) }

// NodeByName returns the node that has last registered with a role and a name, or 0.
func NodeByName(v state.View, role metasrvpb.NodeRole, name string) (metasrv.NodeID, error) {
	return registry.NodeByName(v, role, name)
}

// StoredLogEnds is like Tracker.LogEnds, but reads only the replicated state.
func StoredLogEnds(v state.View, node metasrv.NodeID) (map[metasrv.ReplicaID]succession.LogPosition, error) {
	stored, err := registry.ReadWatermarks(v, node)
	ends := make(map[metasrv.ReplicaID]succession.LogPosition, len(stored.GetReplicas()))
	for _, w := range stored.GetReplicas() {
		ends[metasrv.ReplicaID(w.GetReplicaId())] = succession.LogPosition{Epoch: w.GetLogEpoch(), Sequence: w.GetLogSequence()}
	}
	return ends, err
}

// RestoreHook advances node incarnations, group epochs and group versions after a restore. They
// must exceed all values issued since the backup, because nodes ignore values lower than ones they
// have seen. It also advances the node ids that metasrv assigns.
func RestoreHook(tx state.Tx) error { return registry.RestoreHook(tx) }

// RehearsalHook replaces the addresses of all nodes by names that never resolve. The addresses
// belong to the original cluster, and the nodes of a rehearsal register their own.
func RehearsalHook(tx state.Tx) error { return registry.RehearsalHook(tx) }

// EarlierStorages returns the UUIDs of the node's previous data folders that metasrv would still
// recognize, oldest first.
func EarlierStorages(record *storagepb.NodeRecord) []string { return registry.EarlierStorages(record) }

// EarlierStorage returns the UUID of the node's previous data folder with the given generation, or
// "" if it is not recorded.
func EarlierStorage(record *storagepb.NodeRecord, generation uint64) string {
	return registry.EarlierStorage(record, generation)
}

// Node returns the record of a registered node, or ErrNodeNotFound.
func Node(v state.View, id metasrv.NodeID) (*storagepb.NodeRecord, error) {
	return registry.Node(v, id)
}

// EncodedNode returns the encoded record of the given node, or nil if the node is not registered.
// Caches can compare the bytes to detect that the record has changed.
func EncodedNode(v state.View, id metasrv.NodeID) []byte { return registry.EncodedNode(v, id) }

// Address extracts the node's address from an encoded NodeRecord, without decoding the rest. It
// returns "" if there is none.
func Address(value []byte) string { return registry.Address(value) }

// Nodes returns the records of all registered nodes, sorted by id. It decodes every record. In the
// metasrv leader, Tracker.Nodes is cheaper.
func Nodes(v state.View) ([]*storagepb.NodeRecord, error) { return registry.Nodes(v) }

// EachNode is like Nodes, but decodes one record at a time. The iteration stops after an error.
func EachNode(v state.View) iter.Seq2[*storagepb.NodeRecord, error] { return registry.EachNode(v) }

// DecodeNodeChange decodes the old and new node records in c. A record that doesn't exist is nil.
// ok is false if c's key is not a node key.
func DecodeNodeChange(c *state.Change) (before, after *storagepb.NodeRecord, ok bool, err error) {
	return registry.DecodeNodeChange(c)
}

// Registration returns a summary of the node's record, or false if the node is not registered. It
// decodes only the needed fields, because table creation calls it for every replica.
func Registration(v state.View, id metasrv.NodeID) (metasrv.Registration, bool) {
	return registry.Registration(v, id)
}

// RegistrationIn extracts a Registration from an encoded NodeRecord. It leaves GroupWriter unset,
// because the writer is stored in the group's record.
func RegistrationIn(value []byte) metasrv.Registration { return registry.RegistrationIn(value) }

// RoleOf returns the node's role, which defaults to datanode.
func RoleOf(record *storagepb.NodeRecord) metasrvpb.NodeRole { return registry.RoleOf(record) }

// Group returns the record of a group, or ErrGroupNotFound.
func Group(v state.View, name string) (*storagepb.GroupRecord, error) { return registry.Group(v, name) }

// Groups iterates over all group records, sorted by name. The iteration stops after an error.
func Groups(v state.View) iter.Seq2[*storagepb.GroupRecord, error] { return registry.Groups(v) }

// AnyGroup reports whether at least one datanode group exists.
func AnyGroup(v state.View) bool { return registry.AnyGroup(v) }
