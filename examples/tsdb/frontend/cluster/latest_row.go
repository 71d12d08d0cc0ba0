package cluster

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv"
	tableschema "github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client/query"
	"github.com/metasrv/metasrv/examples/tsdb/internal/collision"
)

const (
	// maxSearches is how many tables a frontend searches at once, each for up to searchTimeout.
	maxSearches   = 8
	searchTimeout = time.Hour
	// searchHeadStart is how long the write that claims a table lets the search run first. A search
	// can't tell the rows of that write from older rows.
	searchHeadStart = time.Second
)

// latestRowSearches tracks the searches for the time in collision.OptionUnknownUntil.
type latestRowSearches struct {
	// byTable maps the id of a table to the context that searchLatestRow returns.
	byTable sync.Map
	slots   *semaphore.Weighted
	running sync.WaitGroup
}

// searchLatestRow starts a search in the background, unless t has a current or recent search. The
// result is done when the search or its head start ends. It is nil if t needs no search.
func (c *Cluster) searchLatestRow(t *Table, timeColumn string) context.Context {
	if timeColumn == "" || t.Schema.GetOptions()[collision.OptionUnknownUntil] != collision.Undetermined {
		return nil
	}
	headStart, end := context.WithTimeout(c.backgroundCtx, searchHeadStart)
	if earlier, found := c.searches.byTable.LoadOrStore(t.ID, headStart); found {
		end()
		return earlier.(context.Context)
	}
	c.searches.running.Go(func() {
		defer c.searches.byTable.Delete(t.ID)
		if err := c.recordLatestTime(c.backgroundCtx, t, timeColumn); err != nil && c.backgroundCtx.Err() == nil {
			c.cfg.Logger.Warn("can't find the latest row of an unknown retention policy; a later write tries again", "table", t.Name, "error", err)
		}
		end()
		select { // pause before the next search
		case <-c.backgroundCtx.Done():
		case <-time.After(c.cfg.SchemaAge):
		}
	})
	return headStart
}

// recordLatestTime replaces collision.Undetermined in t, unless another frontend is faster.
func (c *Cluster) recordLatestTime(ctx context.Context, t *Table, timeColumn string) error {
	if err := c.searches.slots.Acquire(ctx, 1); err != nil {
		return err
	}
	defer c.searches.slots.Release(1)
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	latest, err := c.latestTime(ctx, t, timeColumn)
	if err != nil {
		return err
	}
	change := tableschema.UnsetOption(collision.OptionUnknownUntil)
	if !latest.IsZero() {
		change = tableschema.SetOption(collision.OptionUnknownUntil, latest.UTC().Format(time.RFC3339Nano))
	}
	if _, err = c.ChangeTable(ctx, t, change); errors.Is(err, metasrv.ErrSchemaVersionChanged) {
		return nil
	}
	return err
}

// latestTime returns the greatest value of a column, or the zero time. It asks the region leaders,
// because followers may lack the writes that are not acknowledged yet.
func (c *Cluster) latestTime(ctx context.Context, t *Table, column string) (latest time.Time, _ error) {
	last := query.Query{Columns: []string{column}, OrderBy: []query.SortKey{{Column: column, Descending: true}}}
	result, err := c.Reduce(WithReadFrom(ctx, ReadLeader), t, nil, last)
	if err != nil {
		return latest, err
	}
	defer result.Close()
	for {
		row, err := result.Next()
		if errors.Is(err, io.EOF) {
			return latest, nil
		}
		if err != nil {
			return latest, err
		}
		if at := time.Unix(0, row.Values[0].Int64()); !row.Values[0].IsNull() && at.After(latest) {
			latest = at
		}
	}
}
