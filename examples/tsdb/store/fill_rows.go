package store

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// rowidsPerBlock is the unit in which a target renumbers rows without a primary key. The rowids of
// two sources overlap, and a mapping of single rows would be large.
const rowidsPerBlock = 4096

// rowCopier passes the rows of a source's segment to the target. They travel as batches, like log
// records, because the target may have a newer schema and another layout.
type rowCopier struct {
	fillStep
	segment           segment
	projection        *projection
	removed, inserted pendingRows
	// blocks caches the results of targetBlock.
	blocks map[int64]int64
}

// pendingRows has rows with the columns of the source. rowids identifies them in a target without a
// primary key.
type pendingRows struct {
	*batch.Builder
	rowids []int64
}

func newRowCopier(s fillStep, g segment, p *projection) *rowCopier {
	return &rowCopier{
		fillStep: s, segment: g, projection: p, blocks: map[int64]int64{},
		removed: pendingRows{Builder: batch.New(p.columns)}, inserted: pendingRows{Builder: batch.New(p.columns)},
	}
}

// add queues a row. A key may come again only after it came as deleted.
func (c *rowCopier) add(ctx context.Context, row capturedRow) (err error) {
	switch {
	case row.deleted && c.source.chunked:
		row.values[slices.Index(c.projection.selected, c.source.timeColumn())] = row.key[1]
	case row.deleted:
		if row.values, err = c.source.rowOfKey(c.segment, row.key); err != nil {
			return err
		}
	}
	values, err := c.projection.decode(row.values)
	if err != nil {
		return err
	}
	belongs, err := c.belongsToTarget(values)
	switch {
	case err != nil:
	case belongs && !row.deleted:
		err = c.queue(ctx, &c.inserted, row.key, values)
	case belongs, row.changed && !c.source.hasPrimaryKey(): // a rowid may be reused
		err = c.queue(ctx, &c.removed, row.key, values)
	}
	if err != nil || c.removed.Bytes()+c.inserted.Bytes() < bytesPerBatch {
		return err
	}
	return c.flush(ctx)
}

func (c *rowCopier) belongsToTarget(values []any) (bool, error) {
	key := make([]partition.Value, len(c.keys.Columns()))
	for k, name := range c.keys.Columns() {
		key[k] = partition.String("") // in a key column that the source doesn't know yet
		if i, ok := c.source.index[name]; ok {
			key[k] = batch.ToTyped(c.source.schema.GetColumns()[i].GetType(), values[i])
		}
	}
	return c.keys.Contains(key...)
}

func (c *rowCopier) queue(ctx context.Context, rows *pendingRows, key, values []any) error {
	if rowid, ok := key[0].(int64); ok && !c.source.hasPrimaryKey() {
		block, err := c.targetBlock(ctx, rowid/rowidsPerBlock)
		if err != nil {
			return err
		}
		rows.rowids = append(rows.rowids, block*rowidsPerBlock+rowid%rowidsPerBlock)
	}
	return rows.Append(values)
}

// targetBlock returns the target's block of rowids for a block of the source.
func (c *rowCopier) targetBlock(ctx context.Context, block int64) (id int64, err error) {
	if id, ok := c.blocks[block]; ok {
		return id, nil
	}
	if err := execAll(ctx, c.to, "CREATE TABLE IF NOT EXISTS rowid_blocks (id INTEGER PRIMARY KEY, source, block, UNIQUE (source, block))"); err != nil {
		return 0, err
	}
	err = c.to.QueryRowContext(ctx, "INSERT INTO rowid_blocks VALUES (NULL, ?, ?) ON CONFLICT DO UPDATE SET block = block RETURNING id", c.index, block).Scan(&id)
	c.blocks[block] = id
	return id, err
}

// flush stores the queued rows in the target.
func (c *rowCopier) flush(ctx context.Context) error {
	err := c.take(ctx, &c.removed, func(p segmentRows) error {
		n, err := p.remove(ctx, c.to)
		c.state.Rows -= min(c.state.Rows, uint64(n))
		return err
	})
	if err != nil {
		return err
	}
	return c.take(ctx, &c.inserted, func(p segmentRows) error {
		columns := p.insertColumns()
		into := " INTO " + p.data + " (" + commaList(columns) + ")"
		n, err := p.exec(ctx, c.to, "INSERT OR IGNORE"+into, columns, "") // counts the new rows
		if err == nil && n < len(p.rows) {
			_, err = p.exec(ctx, c.to, "INSERT OR REPLACE"+into, columns, "")
		}
		c.state.Rows += uint64(n)
		return err
	})
}

// take empties rows, and calls fn with their part for each segment of the target.
func (c *rowCopier) take(ctx context.Context, rows *pendingRows, fn func(segmentRows) error) error {
	b, rowids := c.source.withColumnIDs(rows.Take()), rows.rowids
	rows.rowids = nil
	return c.target.eachSegment(ctx, c.to, b, func(p segmentRows) error {
		if rowids != nil {
			p.values["rowid"] = &tsdbpb.ColumnValues{Type: metasrvpb.DataType_DATA_TYPE_INT64, Int64S: rowids}
		}
		return fn(p)
	})
}

// rowOfKey returns the row with a stored key of g. All columns outside the primary key are NULL.
func (t *table) rowOfKey(g segment, key []any) ([]any, error) {
	row := make([]any, len(t.names))
	for k, name := range t.base.GetPrimaryKey() {
		row[t.index[name]] = key[k]
	}
	for _, i := range t.addedKey {
		row[i] = ""
	}
	for added, _ := key[len(key)-1].([]byte); g.extended && len(added) > 0; { // see encodeAddedKeys
		id, n := binary.Uvarint(added)
		size, m := binary.Uvarint(added[max(0, n):])
		i, known := t.byID[id]
		if !known || n <= 0 || m <= 0 || size > uint64(len(added)-n-m) {
			return nil, errors.New("a stored key is invalid")
		}
		row[i], added = string(added[n+m:][:size]), added[n+m:][size:]
	}
	return row, nil
}
