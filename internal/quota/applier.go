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

// smallCommandBytes is the size up to which claims and changes of tables are exempt. A database
// needs them to elect its leaders, to drop tables, and to keep its tables writable.
const smallCommandBytes = 4 << 10

// isLimited reports whether the quota applies to a command. A change needs a new command version.
func isLimited(kind storagepb.CommandKind, payload []byte) bool {
	switch kind {
	case storagepb.CommandKind_COMMAND_KIND_PUT,
		storagepb.CommandKind_COMMAND_KIND_COMPARE_AND_PUT,
		storagepb.CommandKind_COMMAND_KIND_BATCH_PUT,
		storagepb.CommandKind_COMMAND_KIND_TXN,
		storagepb.CommandKind_COMMAND_KIND_CREATE_TABLE:
		return true
	// Each new metasrv leader creates the default catalog and schema if they are missing.
	case storagepb.CommandKind_COMMAND_KIND_CREATE_CATALOG:
		c := &storagepb.CreateCatalog{}
		return state.Decode(payload, c) != nil || c.GetName() != metasrv.DefaultCatalog
	case storagepb.CommandKind_COMMAND_KIND_CREATE_SCHEMA:
		c := &storagepb.CreateSchema{}
		return state.Decode(payload, c) != nil || c.GetCatalogName() != metasrv.DefaultCatalog || c.GetSchemaName() != metasrv.DefaultSchema
	case storagepb.CommandKind_COMMAND_KIND_ALTER_TABLE,
		storagepb.CommandKind_COMMAND_KIND_CHANGE_TABLE,
		storagepb.CommandKind_COMMAND_KIND_CLAIM,
		storagepb.CommandKind_COMMAND_KIND_PROCLAIM:
		return len(payload) > smallCommandBytes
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

// Apply returns ErrQuotaExceeded if the state has reached the quota, and the command enlarges it.
func (a limitedApplier) Apply(tx state.Tx, kind storagepb.CommandKind, payload []byte) (proto.Message, error) {
	if !isLimited(kind, payload) {
		return a.versionedApplier.Apply(tx, kind, payload)
	}
	size, quota := machine.SizeOf(tx), config.StateQuota(tx)
	if quota == 0 || size < quota {
		return a.versionedApplier.Apply(tx, kind, payload)
	}
	metered := &meteredTx{Tx: tx}
	result, err := a.versionedApplier.Apply(metered, kind, payload)
	if err != nil || metered.growth <= 0 {
		return result, err
	}
	return nil, metasrv.ErrQuotaExceeded.With("the state of metasrv has %s, and has reached its quota of %s. "+
		"Delete keys, or drop and purge tables. If the members have enough memory, raise the quota: metactl config set state-quota SIZE",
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
