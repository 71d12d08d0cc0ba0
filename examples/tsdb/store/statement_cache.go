package store

import (
	"context"
	"database/sql"
	"slices"
	"sync"
)

// A file keeps this many prepared statements, if they are short.
const maxCachedStatements, maxCachedStatementBytes = 8, 4096

// statementCache has the prepared statements that were used last. They are closed with their
// database. Preparing a seek takes as long as running it for dozens of series.
type statementCache struct {
	mu   sync.Mutex
	idle []cachedStatement
}

type cachedStatement struct {
	text string
	*sql.Stmt
}

// forEachRow calls fn with each row of a query.
func (c *statementCache) forEachRow(ctx context.Context, db *sql.DB, statement fragment, fn func(row []any) error) (err error) {
	prepared := c.take(statement.text)
	if prepared == nil {
		if prepared, err = db.PrepareContext(ctx, statement.text); err != nil {
			return err
		}
	}
	defer c.put(cachedStatement{statement.text, prepared})
	rows, err := prepared.QueryContext(ctx, statement.args...)
	if err != nil {
		return err
	}
	return consumeRows(rows, fn)
}

func (c *statementCache) take(text string) *sql.Stmt {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, s := range c.idle {
		if s.text == text {
			c.idle = slices.Delete(c.idle, i, i+1)
			return s.Stmt
		}
	}
	return nil
}

func (c *statementCache) put(s cachedStatement) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.idle = append(c.idle, s); len(c.idle) > maxCachedStatements {
		_ = c.idle[0].Close() // it has only read
		c.idle = slices.Delete(c.idle, 0, 1)
	}
}
