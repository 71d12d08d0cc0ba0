package catalog

import (
	"encoding/binary"
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Prefixes of the keys of records. Names can't contain '/' (see metasrv.ValidateName). The
// character after '/' is '0'.
const (
	catalogPrefix = "catalog/"
	schemaPrefix  = "schema/"
	// TablePrefix is the prefix of the keys of tables. The table id follows.
	TablePrefix = "table/"
	// namePrefix is the prefix of the names of tables in the states CREATING and PUBLIC. The value
	// is the table id.
	namePrefix = "table_name/"
	// pendingPrefix is the prefix of the ids of tables that are not PUBLIC. With this index, leader
	// duties need not scan all tables.
	pendingPrefix = "table_pending/"
	sequenceKey   = "seq/table"
)

func catalogKey(name string) string { return catalogPrefix + name }

func schemaKey(catalog, schema string) string { return schemaPrefix + catalog + "/" + schema }

func tableKey(id metasrv.TableID) string { return state.IDKey(TablePrefix, uint64(id)) }

func nameKey(n metasrv.TableName) string {
	return namePrefix + n.Catalog + "/" + n.Schema + "/" + n.Table
}

func pendingKey(id metasrv.TableID) string { return state.IDKey(pendingPrefix, uint64(id)) }

// prefixEnd returns the first key after all keys with the given prefix. The prefix must end with
// '/'.
func prefixEnd(prefix string) string { return prefix[:len(prefix)-1] + "0" }

func encodeID(id metasrv.TableID) []byte { return binary.BigEndian.AppendUint64(nil, uint64(id)) }

func decodeID(key string, value []byte) (metasrv.TableID, error) {
	if len(value) != 8 {
		return 0, fmt.Errorf("the value of key %s has %d bytes, so it is not a table id", key, len(value))
	}
	return metasrv.TableID(binary.BigEndian.Uint64(value)), nil
}
