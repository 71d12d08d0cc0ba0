// Package replicated turns a state machine into a replicated, sharded database. The datanode is
// [Run] for a state in memory, or [RunEngine] for a storage engine. [Client] is the frontend.
// With [RunShared], a state in memory has its only copy in a shared store.
//
// Otherwise the package keeps the log of all replicas on disk. Reads and writes of one region are
// linearizable, and a retried write is applied once. docs/building-a-database.md is the guide.
package replicated

import (
	"cmp"
	"context"
	"io"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// StateMachine is the data of one replica. Calls of Query and Snapshot may overlap, and all other
// calls run alone. So the region's writes wait for a Query. If it is an io.Closer, it is closed
// when it is discarded.
//
// The kit finds optional methods by their names, and ignores a misspelt one. So assert each
// optional interface:
//
//	var _ replicated.ContextQuerier = (*store)(nil)
type StateMachine interface {
	// Apply executes a committed write. It runs on every replica, and again after a restart, so it
	// must be deterministic. An error refuses the write, and must leave the state unchanged. It may
	// have a code of WithCode. Only an ErrEngineFailed stops the replica. Apply may keep value.
	Apply(key string, value []byte) (result []byte, err error)
	// Query executes a read. Its errors are like those of Apply. A panic fails only the request.
	Query(key string, query []byte) ([]byte, error)
	// Snapshot writes the whole state. The reads and writes of the region may wait meanwhile.
	Snapshot(w io.Writer) error
	// Restore reads a snapshot into an empty state machine.
	Restore(r io.Reader) error
}

// ContextQuerier is a StateMachine whose queries can be cancelled.
type ContextQuerier interface {
	// QueryContext is called instead of Query. ctx is as in Read.Context.
	QueryContext(ctx context.Context, key string, query []byte) ([]byte, error)
}

// WriteApplier is a StateMachine that needs the log position or the time of its writes.
type WriteApplier interface {
	// ApplyWrite is called instead of Apply, under the same rules.
	ApplyWrite(w Write) (result []byte, err error)
}

// SnapshotPreparer is a StateMachine that can write a snapshot beside later writes. RunShared then
// uploads its checkpoints without a copy in memory, and the writes don't wait for them.
type SnapshotPreparer interface {
	// PrepareSnapshot returns a function that writes what Snapshot would write now. It must be
	// quick, and may run beside Query. The function is called once, beside any method but Close.
	PrepareSnapshot() func(io.Writer) error
}

// ErrRefused is the error of Client for an error of Apply or Query. It has their message, and
// CodeOf returns their code. It also refuses a read whose result has more than 64 MiB.
var ErrRefused = &metasrv.Error{Kind: metasrv.KindFailedPrecondition, Reason: "REFUSED"}

// ErrResultLost is the error of Client.Write for a write that was executed once, but whose result
// can't be returned. Either it has more than 64 MiB, or the datanode of an Engine has crashed
// before its response. Read the key to learn the outcome.
var ErrResultLost = &metasrv.Error{Kind: metasrv.KindFailedPrecondition, Reason: "RESULT_LOST"}

const (
	// MaxWriteBytes is the largest size of a key and its value together.
	MaxWriteBytes   = 16 << 20
	maxMessageBytes = 4 * MaxWriteBytes
)

// Config configures a datanode.
type Config struct {
	datanode.Config
	// ListenAddr replaces Addr as the local address, for a datanode behind a proxy or a NAT.
	ListenAddr string
	// Listener replaces the TCP listener. Run closes it.
	Listener net.Listener
	// ServerOptions and DialOptions apply to the connections of frontends and other datanodes.
	ServerOptions []grpc.ServerOption
	DialOptions   []grpc.DialOption
	// StreamWrites lets the writes of a frontend or a peer share a stream, which is faster. Unary
	// interceptors then don't see them. It is always on for a datanode or a Client without gRPC
	// options.
	StreamWrites bool
	// While PaceWrites returns true, concurrent writes wait up to 20 ms to share syncs and
	// messages. It must return at once. The default is true while Linux reports high CPU pressure.
	PaceWrites func() bool
	// TLS secures all connections. Without it or credentials in the options above, everybody who
	// reaches the port can read and write.
	TLS TLSConfig
	// SnapshotBytes is how much the log grows between snapshots, at least. The default is 4 MiB. It
	// also grows by the size of the last snapshot.
	SnapshotBytes int64
	// LogBytes replaces SnapshotBytes for an Engine. It is the size of the node's log at which the
	// engine syncs, and the older half is deleted. The default is 128 MiB, or less on a small disk.
	LogBytes int64
	// MaxLogBytes limits the log of all replicas of the node. Within it, the log is kept for absent
	// followers, so that they need no snapshots. Near it, states are saved earlier than the two
	// settings above say. The default is a sixth of the disk, up to 8 GiB.
	MaxLogBytes int64
	// BatchInterval makes RunShared store the writes of all regions together, in at most one object
	// per interval. That costs far fewer requests, and a write waits up to the interval longer. It
	// is at most a second. With 0, each region stores its writes at once. Release 0.4.0 can't open
	// regions with batched writes.
	BatchInterval time.Duration
	// Metrics gets the Prometheus metrics of the datanode. It may be nil.
	Metrics prometheus.Registerer
	// MetricsAddr is a host:port at which /metrics has them, over plain HTTP. It may be empty.
	MetricsAddr string
}

// Run runs a datanode. newMachine returns an empty state machine for a replica. When ctx is done,
// Run hands the node's regions over, and returns nil.
//
// The abilities of the node follow from M. For its optional methods, M must not be an interface.
func Run[M StateMachine](ctx context.Context, cfg Config, newMachine func(datanode.ReplicaInfo) M) error {
	warnIfUnversioned[M](cfg)
	return runDatanode(ctx, cfg, memoryProgram(cmp.Or(cfg.SnapshotBytes, 4<<20), newMachine))
}

// RunEngine is like Run for a storage engine. open opens or creates the engine in the folder dir.
//
// The abilities of the node follow from E. For its optional methods, E must not be an interface.
func RunEngine[E Engine](ctx context.Context, cfg Config, open func(dir string) (E, error)) error {
	return runDatanode(ctx, cfg, engineProgram(open))
}

// program describes the caller's state machines or engine.
type program struct {
	newBackend func(*replica) backend
	// openEngine is nil for a StateMachine.
	openEngine                   func(dir string) (Engine, error)
	takesSchemas, splits, hashes bool
	queriesBesideApply           bool
	// diskUsage measures the disk of the data folder.
	diskUsage func(*datanode.Folder) datanode.DiskUsage
	// afterSync runs after each sync of the log, so that a test can slow it down. It may be nil.
	afterSync func()
}

func memoryProgram[M StateMachine](snapshotBytes int64, newMachine func(datanode.ReplicaInfo) M) program {
	create := func(info datanode.ReplicaInfo) StateMachine { return newMachine(info) }
	return program{
		newBackend:   func(r *replica) backend { return &memoryBackend{r: r, newMachine: create, minLogBytes: snapshotBytes} },
		diskUsage:    (*datanode.Folder).DiskUsage,
		takesSchemas: implements[M, SchemaMachine](),
		splits:       implements[M, Splitter](),
		hashes:       implements[M, Hasher]() || implements[M, Scanner](),
	}
}

func engineProgram[E Engine](open func(dir string) (E, error)) program {
	return program{
		newBackend:   func(r *replica) backend { return &diskBackend{r: r, engine: r.s.storage.engine} },
		openEngine:   func(dir string) (Engine, error) { return open(dir) },
		diskUsage:    (*datanode.Folder).DiskUsage,
		takesSchemas: implements[E, SchemaEngine](),
		splits:       implements[E, SplittableEngine](),
		hashes:       true,

		queriesBesideApply: implements[E, ConcurrentEngine](),
	}
}

func implements[M, I any]() bool {
	var zero M
	_, ok := any(zero).(I)
	return ok
}

// missingAbilities returns the abilities that the type replica has, but the program lacks.
func (p program) missingAbilities() (missing metasrvpb.AbilitySet) {
	if !p.takesSchemas {
		missing |= metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_ALTER)
	}
	if !p.splits {
		missing |= metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_REPARTITION)
	}
	return missing
}
