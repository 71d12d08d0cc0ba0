package catalog

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Key prefixes. '/' is a safe separator because names can't contain it (see metasrv.ValidateName).
const (
	catalogPrefix = "catalog/"
	schemaPrefix  = "schema/"
	// TablePrefix is the key prefix of table records. The rest of the key is the table id.
	TablePrefix = "table/"
	// namePrefix is the key prefix of the name index, which maps the names of CREATING and PUBLIC
	// tables to their ids.
	namePrefix = "table_name/"
	// pendingTablePrefix is the key prefix of the index of CREATING, ABORTING and DROPPING tables.
	// The index saves the leader's background loops from scanning all tables.
	pendingTablePrefix = "table_pending/"
	// retainedTablePrefix is the key prefix of the index of RETAINED tables, by deadline and id.
	retainedTablePrefix = "table_retained/"
	sequenceKey         = "seq/table"
)

func catalogKey(name string) string { return catalogPrefix + name }

func schemaKey(catalog, schema string) string { return schemaPrefix + catalog + "/" + schema }

func tableKey(id metasrv.TableID) string { return state.IDKey(TablePrefix, uint64(id)) }

func nameKey(n metasrv.TableName) string {
	return namePrefix + n.Catalog + "/" + n.Schema + "/" + n.Table
}

func pendingTableKey(id metasrv.TableID) string { return state.IDKey(pendingTablePrefix, uint64(id)) }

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

// TableOf parses the table id from key. It returns false if key is not the key of a table record.
func TableOf(key string) (metasrv.TableID, bool) {
	number, is := strings.CutPrefix(key, TablePrefix)
	if !is {
		return 0, false
	}
	id, err := strconv.ParseUint(number, 16, 64)
	return metasrv.TableID(id), err == nil
}
