package replicated

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ErrEngineFailed marks an error as a failure of the storage engine, and not as a refusal of the
// request. Wrap it around I/O errors in Apply and Query. The replica then stops and is rebuilt, and
// the client retries on another one.
//
// For a full disk, wrap syscall.ENOSPC, also if your library has an error of its own for that.
// After such an error of Apply, Load or Sync, the datanode keeps its rows, and waits for space.
var ErrEngineFailed = errors.New("the storage engine has failed")

// ErrEngineDamaged says that the files of an engine are too damaged to open it. Wrap it around such
// an error of RunEngine's open, but not around an error that may pass, such as a full disk.
//
// The datanode then starts with a new engine in another folder, and metasrv rebuilds the replicas.
// The damaged folder is kept until all of them are replaced, and each start tries to open it again.
var ErrEngineDamaged = errors.New("the storage engine is damaged")

// Engine is a storage engine that keeps its own files, for RunEngine. Its machines may share one
// database, or have one each. It must be safe for concurrent use. If it is an io.Closer, it is
// closed after all machines.
//
// The kit finds optional methods by their names, and ignores a misspelt one. So assert each
// optional interface:
//
//	var _ replicated.SplittableEngine = (*engine)(nil)
type Engine interface {
	// Open opens a machine, which is empty unless the engine has data under its name.
	Open(info MachineInfo) (DiskMachine, error)
	// Sync makes all completed calls of Apply, Load and Drop durable. No other call needs to sync,
	// because the kit keeps the log until then. After an ENOSPC, it is called again, and must then
	// write all that it has missed. Any other error ends RunEngine.
	//
	// Sync runs beside the calls of machines, including Close. It may skip the rows of a machine
	// that is closed before it returns, and must not fail because of one: the kit keeps that
	// machine's log. It must not skip a Drop, or the earlier batches of a reopened machine.
	Sync() error
	// Drop deletes the data of a machine that is not open, if there is any. The kit deletes its
	// Dir.
	Drop(name string) error
}

// DamageChecker is an Engine that can be damaged as a whole while it is open, for example in a file
// that its machines share.
//
// The kit then opens a new engine in another folder, which gets all new machines. It copies each
// replica there, so reads of the damaged engine must either fail or be right. A replica that can't
// be read is rebuilt, unless it is the last in-sync one. Once the damaged engine has no machines,
// the kit closes it, and deletes its folder.
type DamageChecker interface {
	// Damage returns the damage that the engine has found since it was opened, or nil. It must not
	// block.
	Damage() error
}

// SplittableEngine is an Engine whose regions can be split and merged. Each write must read and
// change only the rows of its own key, because a new region applies only the writes to its keys.
type SplittableEngine interface {
	// KeysAreIndependent only marks the type. It is never called.
	KeysAreIndependent()
}

// ConcurrentEngine is an Engine whose machines can be read while they apply a batch, so that a slow
// query delays no write. Each Query must then read one consistent state that has all completed
// calls of Apply, as a snapshot or a read transaction does. Reads stay linearizable.
//
// A Query may see rows of a newer schema than Read.Schema. If it may have seen a newer data version
// than Read.DataVersion, the kit discards its result, and the client retries.
type ConcurrentEngine interface {
	// QueriesRunBesideApply only marks the type. It is never called.
	QueriesRunBesideApply()
}

// SchemaEngine is an Engine whose tables can be changed. Its machines get the schema with each
// request. Their rows must name columns by id, because they outlive their schema.
type SchemaEngine interface {
	// UsesSchemas only marks the type. It is never called.
	UsesSchemas()
}

// MachineInfo describes a machine. A replica has a second one while it receives a snapshot.
type MachineInfo struct {
	// Name is unique on the node, and is no prefix of another name.
	Name string
	// Dir is a folder for the files of this machine, if it has its own.
	Dir    string
	Region metasrv.RegionID
	Table  *metasrvpb.Table
	// Units is for load that the sizes of requests don't show, such as CPU time.
	Units *client.ReplicaCounter
	// ReportDamage has the replica rebuilt, for damage that the engine finds in the background. It
	// doesn't block. For damage that would outlast a Drop, see DamageChecker.
	ReportDamage func(error)
}

// DiskMachine is the data of one replica in an Engine. Calls of Query and Snapshot may overlap each
// other. They never overlap Apply, except for the Query of a ConcurrentEngine. Size and the methods
// of a Snapshot run beside all calls. If it is an io.Closer, it is closed after all calls.
type DiskMachine interface {
	// Applied returns the Position of the last Batch in the data, or zero.
	Applied() (datanode.Position, error)
	// Apply executes the writes in order, and stores the Position atomically with them. A crash may
	// lose the last batches. Apply must be deterministic, however the writes are divided into
	// batches. Any error is a failure of the engine.
	Apply(batch Batch) error
	// Query executes a read. An error refuses it, unless it is an ErrEngineFailed.
	Query(read Read) ([]byte, error)
	// Snapshot returns the current rows. It must not copy them, because writes wait for the call.
	Snapshot() (Snapshot, error)
	// Load adds some rows of another machine's Snapshot, in the order of their keys. It need not be
	// atomic. Load may keep rows. The rows of one key may be divided among several calls. After the
	// last call, the machine gets its position from a Batch without writes.
	Load(rows []Row) error
	// Size estimates the bytes that the machine has outside its Dir.
	Size() uint64
}

// Batch has committed writes. It may have none.
type Batch struct {
	// Position is the last log entry of the batch.
	Position datanode.Position
	// Schema is set for a SchemaEngine.
	Schema *metasrvpb.TableSchema
	Writes []Write
	// DataVersion is the version under whose rules the writes are applied, and the rows are stored.
	// It never falls, and rises at the same place in the log on each replica. If the program
	// declares versions, a machine gets an empty batch with the version of a snapshot before its
	// first Load.
	DataVersion uint32
}

// Write is a request of Client.Write. Value must not be modified.
type Write struct {
	Key   string
	Value []byte
	// Position is the write's entry in the log, the same on all replicas and in each replay. The
	// positions of a key rise by their Compare, also through splits and merges. They begin
	// again in a table that is restored from a backup.
	Position datanode.Position
	// Time is when the region leader has logged the write, in whole milliseconds and in UTC. It is
	// the same on all replicas and in each replay. It falls if the next leader's clock is behind.
	Time time.Time
	// Apply may set Result for the client. Or it sets Refusal, and changes nothing for this write.
	// A Refusal may have a code of WithCode.
	Result  []byte
	Refusal error
}

// Read is a request of Client.Read.
type Read struct {
	// Context ends when the caller has gone, or the replica stops. Query should then return, with
	// any error.
	Context context.Context
	Key     string
	Query   []byte
	// Schema is set for a SchemaEngine.
	Schema *metasrvpb.TableSchema
	// DataVersion is the version of the last Batch.
	DataVersion uint32
}

// Row is a part of the state of a key. A key may have several, each of up to MaxWriteBytes.
type Row struct {
	Key   string
	Value []byte
}

// Scanner lists rows. A StateMachine with this method supports Client.Scan and metactl region
// verify. There it runs like Query.
type Scanner interface {
	// Scan calls yield for the rows with start <= key < end, in the bytewise order of their keys,
	// until it returns false. An empty end is no limit. yield doesn't keep value. A key with
	// several rows gets one call for each, in an order that depends only on the state. The
	// bounds need not be keys: a page after the key "a" starts at "a\x00".
	Scan(start, end string, yield func(key string, value []byte) bool) error
}

// Snapshot is the whole state of a DiskMachine at one moment. Copies, splits, scans and hashes are
// made from it, so equal states must have equal rows. An error is a failure of the engine.
type Snapshot interface {
	Scanner
	io.Closer
}
