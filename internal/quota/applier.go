// Package quota enforces the cluster setting state_quota_bytes. While the state has reached the
// quota, commands that add keys or tables are refused.
//
// The check is part of applying a command. So it sees the effects of all earlier commands, however
// many clients write at once, and it knows which branch a transaction takes.
package quota

import (
	"github.com/dustin/go-humanize"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/config"
	"github.com/metasrv/metasrv/kv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// smallCommandBytes is the size up to which claims and changes of tables may use the reserve.
	smallCommandBytes = 4 << 10
	// dropPrefixBytes is the length that a move may always add to a key. A database may drop a
	// table by moving its keys below a prefix.
	dropPrefixBytes = 64
)

// A limit says from which size of the state a command may not enlarge it.
type limit int

const (
	unlimited limit = iota
	atQuota
	// afterReserve is at 125 % of the quota. The reserve lets a database elect its leaders, and
	// keep its tables writable.
	afterReserve
)

// limitOf returns the limit of a command. A change needs a new command version.
func limitOf(kind storagepb.CommandKind, payload []byte) limit {
	switch kind {
	case storagepb.CommandKind_COMMAND_KIND_PUT,
		storagepb.CommandKind_COMMAND_KIND_COMPARE_AND_PUT,
		storagepb.CommandKind_COMMAND_KIND_BATCH_PUT,
		storagepb.CommandKind_COMMAND_KIND_TXN,
		storagepb.CommandKind_COMMAND_KIND_CREATE_TABLE,
		storagepb.CommandKind_COMMAND_KIND_BEGIN_TABLE_RESTORE,
		storagepb.CommandKind_COMMAND_KIND_CREATE_CATALOG,
		storagepb.CommandKind_COMMAND_KIND_CREATE_SCHEMA:
		return atQuota
	case storagepb.CommandKind_COMMAND_KIND_ALTER_TABLE,
		storagepb.CommandKind_COMMAND_KIND_CHANGE_TABLE,
		storagepb.CommandKind_COMMAND_KIND_CLAIM,
		storagepb.CommandKind_COMMAND_KIND_PROCLAIM:
		if len(payload) > smallCommandBytes {
			return atQuota
		}
		return afterReserve
	case storagepb.CommandKind_COMMAND_KIND_OPEN_HOLDER, storagepb.CommandKind_COMMAND_KIND_MOVE_VALUE:
		return afterReserve
	}
	return unlimited
}

func (l limit) isReached(v state.View) bool {
	if l == unlimited {
		return false
	}
	size, quota := machine.SizeOf(v), config.StateQuota(v)
	return quota != 0 && size >= quota && (l == atQuota || size-quota >= quota/4)
}

// isExempt reports whether a command may exceed its limit. A change needs a new command version.
func isExempt(command proto.Message) bool {
	switch c := command.(type) {
	// Each new metasrv leader creates the default catalog and schema if they are missing.
	case *storagepb.CreateCatalog:
		return c.GetName() == metasrv.DefaultCatalog
	case *storagepb.CreateSchema:
		return c.GetCatalogName() == metasrv.DefaultCatalog && c.GetSchemaName() == metasrv.DefaultSchema
	case *storagepb.MoveValue:
		return len(c.GetToKey()) <= len(c.GetFromKey())+dropPrefixBytes
	case *storagepb.ChangeTable: // a lower minimum of in-sync replicas ends an outage
		return c.GetReplacement() == nil && len(c.GetChanges()) == 1 && c.GetChanges()[0].GetMinInSyncReplicas() > 0
	}
	return false
}

// versionedApplier has the methods of the result of state.NewApplier.
type versionedApplier interface {
	state.Applier
	Since(kind storagepb.CommandKind) uint32
	Needs(kind storagepb.CommandKind, payload proto.Message) uint32
	NewPayload(kind storagepb.CommandKind) proto.Message
}

type limitedApplier struct{ versionedApplier }

// Enforce returns appliers that respect the quota. The given ones must come from state.NewApplier.
func Enforce(appliers []state.Applier) (limited []state.Applier) {
	for _, a := range appliers {
		limited = append(limited, limitedApplier{a.(versionedApplier)})
	}
	return limited
}

// Apply returns ErrQuotaExceeded if the command enlarges a state that has reached its limit.
func (a limitedApplier) Apply(tx state.Tx, kind storagepb.CommandKind, payload []byte) (proto.Message, error) {
	if !limitOf(kind, payload).isReached(tx) {
		return a.versionedApplier.Apply(tx, kind, payload)
	}
	if command := a.NewPayload(kind); state.Decode(payload, command) == nil && isExempt(command) {
		return a.versionedApplier.Apply(tx, kind, payload)
	}
	size, quota := machine.SizeOf(tx), config.StateQuota(tx)
	metered := &meteredTx{Tx: tx}
	result, err := a.versionedApplier.Apply(metered, kind, payload)
	if err != nil || metered.growth <= 0 {
		return result, err
	}
	return nil, metasrv.ErrQuotaExceeded.With("the state of metasrv has %s, and has reached its quota of %s. "+
		"Delete keys, release locks, or drop and purge tables. If the members have enough memory, raise the quota: metactl config set state-quota SIZE",
		humanize.IBytes(size), humanize.IBytes(quota))
}

// meteredTx counts the bytes by which a command enlarges the state.
type meteredTx struct {
	state.Tx
	growth int
}

func (t *meteredTx) Put(key string, value []byte) {
	t.growth -= t.sizeOf(key)
	t.Tx.Put(key, value)
	t.growth += t.sizeOf(key)
}

func (t *meteredTx) Delete(key string) {
	t.growth -= t.sizeOf(key)
	t.Tx.Delete(key)
}

// sizeOf returns the size of a pair, or 0 if there is none. It leaves out the revisions of the
// key-value store: their encoding grows, which must not refuse a value of the same length.
func (t *meteredTx) sizeOf(key string) int {
	value, exists := t.Get(key)
	if !exists {
		return 0
	}
	if _, pair, ok, err := kv.DecodeChange(&state.Change{Key: key, Value: value}, 0); ok && err == nil {
		value = pair.Value
	}
	return len(key) + len(value) + machine.KeyOverheadBytes
}
