// Package sparse holds the rows of a write in memory. A row takes space only for the values that it
// has, however many columns its table has.
package sparse

import (
	"encoding/binary"
	"hash/maphash"
	"slices"
	"strings"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

const (
	// MaxMemoryBytes is the size beyond which Rows must not grow, because addresses have 32 bits.
	MaxMemoryBytes = 1 << 30
	// blockBytes is the largest size of a block, unless the block has only one record.
	blockBytes = 1 << 16
	// rowOverhead is the memory for a row's address, and for its number while it is routed.
	rowOverhead = 16
	// keyOverhead is the memory for an entry of Rows.byKey.
	keyOverhead = 20
	// valueOverhead is the size of a value in Rows.PayloadBytes, besides its encoding.
	valueOverhead = 12
)

// Cell is the value of a column, which is identified by its index in the schema.
type Cell struct {
	Column int
	Value  partition.Value
}

// Row has cells in the order of their columns. A missing column is NULL, except that a text column
// of the primary key is empty.
type Row []Cell

func (r Row) search(column int) (int, bool) {
	if len(r) == 0 || r[len(r)-1].Column < column {
		return len(r), false
	}
	return slices.BinarySearchFunc(r, column, func(c Cell, column int) int { return c.Column - column })
}

// TextBytes returns the size of the strings and bytes in r.
func (r Row) TextBytes() (bytes int) {
	for _, c := range r {
		bytes += len(c.Value.Text())
	}
	return bytes
}

// Rows is a list of rows with distinct primary keys. Find, Put and Compact need exclusive access.
//
// Each Put appends a record to a block: the cells of the key, the other cells, and the address of
// the record that it is merged with. Addresses count from 1, and blockBytes for each block.
type Rows struct {
	columns []columnState
	hasKey  bool
	blocks  []*strings.Builder
	// addresses has the newest record of each row.
	addresses []uint32
	// byKey maps the hash of a key to its row. After a collision, a key takes the next free hash.
	byKey map[uint32]uint32
	seed  maphash.Seed

	allocated, payload, values int
	// key and rest are buffers for the parts of a record.
	key, rest []byte
}

type columnState struct {
	*metasrvpb.Column
	isKey bool
	// values counts the cells that are not NULL.
	values int
}

// missing returns the value of the column in a row that has no cell for it.
func (c columnState) missing() partition.Value {
	if c.isKey && c.GetType() == metasrvpb.DataType_DATA_TYPE_STRING {
		return partition.String("")
	}
	return partition.Null()
}

// New returns an empty list of rows.
func New(schema *metasrvpb.TableSchema) *Rows {
	key := schema.GetPrimaryKey()
	r := &Rows{columns: make([]columnState, len(schema.GetColumns())), hasKey: len(key) > 0, byKey: map[uint32]uint32{}, seed: maphash.MakeSeed()}
	for i, c := range schema.GetColumns() {
		r.columns[i] = columnState{Column: c, isKey: slices.Contains(key, c.GetName())}
	}
	return r
}

// Len returns the number of rows.
func (r *Rows) Len() int { return len(r.addresses) }

// Indexes yields the index of each row.
func (r *Rows) Indexes(yield func(int) bool) {
	for i := range r.Len() {
		if !yield(i) {
			return
		}
	}
}

// IsKey reports whether a column is in the primary key.
func (r *Rows) IsKey(column int) bool { return r.columns[column].isKey }

// MemoryBytes returns the memory that the rows use.
func (r *Rows) MemoryBytes() int {
	const columnBytes = 24
	return r.allocated + cap(r.key) + cap(r.rest) + rowOverhead*r.Len() + keyOverhead*len(r.byKey) + columnBytes*len(r.columns)
}

// PayloadBytes returns the size of the values, as a measure for the work of storing them.
func (r *Rows) PayloadBytes() int { return r.payload + valueOverhead*r.values }

// Value returns the value that row has in a column.
func (r *Rows) Value(row Row, column int) partition.Value {
	if i, found := row.search(column); found {
		return row[i].Value
	}
	return r.columns[column].missing()
}

// Find returns the index of the row that has the same primary key as row.
func (r *Rows) Find(row Row) (index int, found bool) {
	r.key = r.appendCells(r.key[:0], row, true)
	index, _, found = r.findKey(r.key)
	return index, found
}

func (r *Rows) findKey(key []byte) (index int, hash uint32, found bool) {
	for hash = uint32(maphash.Bytes(r.seed, key)); ; hash++ {
		i, taken := r.byKey[hash]
		if !taken {
			return 0, hash, false
		}
		if other, _, _ := r.record(r.addresses[i]); other == string(key) {
			return int(i), hash, true
		}
	}
}

// Put adds a copy of row, whose values must have the types of their columns. It reports whether row
// replaces an earlier row. With merge, the columns that row lacks keep their earlier values.
func (r *Rows) Put(row Row, merge bool) (replaced bool) {
	r.key, r.rest = r.appendCells(r.key[:0], row, true), r.appendCells(r.rest[:0], row, false)
	index, hash, replaced := r.findKey(r.key)
	if !replaced {
		index, r.addresses = r.Len(), append(r.addresses, 0)
		if r.hasKey {
			r.byKey[hash] = uint32(index)
		}
	}
	if !merge {
		r.addresses[index] = 0
	}
	r.addresses[index] = r.appendRecord(r.addresses[index])
	for _, c := range row {
		if !c.Value.IsNull() {
			r.columns[c.Column].values++
			r.values++
		}
	}
	return replaced
}

// appendRecord stores r.key and r.rest, and returns their address.
func (r *Rows) appendRecord(previous uint32) uint32 {
	header := make([]byte, 0, 3*binary.MaxVarintLen32)
	for _, n := range []uint64{uint64(previous), uint64(len(r.key)), uint64(len(r.rest))} {
		header = binary.AppendUvarint(header, n)
	}
	size, last := len(header)+len(r.key)+len(r.rest), len(r.blocks)-1
	if last < 0 || r.blocks[last].Len()+size > min(r.blocks[last].Cap(), blockBytes) {
		r.blocks, last = append(r.blocks, new(strings.Builder)), last+1
		r.blocks[last].Grow(size * max(1, min(r.allocated, blockBytes)/size))
		r.allocated += r.blocks[last].Cap()
	}
	block := r.blocks[last]
	address := 1 + last*blockBytes + block.Len()
	block.Write(header)
	block.Write(r.key)
	block.Write(r.rest)
	r.payload += size
	return uint32(address)
}

func (r *Rows) record(address uint32) (key, rest string, previous uint32) {
	d := decoder(r.blocks[(address-1)/blockBytes].String()[(address-1)%blockBytes:])
	earlier, keyBytes, restBytes := d.number(), d.number(), d.number()
	return d.text(keyBytes), d.text(restBytes), uint32(earlier)
}

// Row returns the row with the given index. It reuses the memory of buffer.
func (r *Rows) Row(index int, buffer Row) Row {
	row, _ := r.read(index, buffer)
	return row
}

// Compact is like Row, but keeps repeated calls cheap: it rewrites a row that has many records.
func (r *Rows) Compact(index int, buffer Row) Row {
	row, records := r.read(index, buffer)
	if records > 2*len(row) {
		r.Put(row, false)
	}
	return row
}

func (r *Rows) read(index int, buffer Row) (row Row, records int) {
	key, rest, previous := r.record(r.addresses[index])
	row = r.addCells(r.addCells(buffer[:0], decoder(key)), decoder(rest))
	for records = 1; previous != 0; records++ {
		_, rest, previous = r.record(previous)
		row = r.addCells(row, decoder(rest))
	}
	return row, records
}
