package store

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"encoding/gob"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/router/partition"
)

// rowsPerFillStep limits one transaction of a fill, and so the work that a crash loses.
const rowsPerFillStep = 16_384

// sourceProgress is how much a target has of one source. Each step stores it with its rows.
type sourceProgress struct {
	// CaptureID names the capture that the cursors belong to.
	CaptureID string
	Segments  [2]tableCursor
	WriteIDs  tableCursor
	// Exact is true if the target has exactly the state of the source at End.
	Exact bool
	End   Position
}

// fill copies sources into a target.
type fill struct {
	target   *Replica
	sources  []*Replica
	keys     *partition.Keys
	stepRows int
}

// Fill copies the rows of keys and all write ids from sources, up to their log ends at some moment
// during the call. It continues an earlier call, also after a crash. The replica must have no log,
// and the configurations of the sources must name targets.
func (r *Replica) Fill(ctx context.Context, sources []*Replica, keys *partition.Keys) error {
	f := fill{target: r, sources: sources, keys: keys, stepRows: rowsPerFillStep}
	for {
		if done, err := f.step(ctx); done || err != nil {
			return err
		}
	}
}

// step copies a part of each source, and reports whether nothing was left.
func (f fill) step(ctx context.Context) (done bool, err error) {
	progress, err := f.target.readFillProgress(ctx)
	if err != nil {
		return false, err
	}
	if progress == nil {
		progress = make([]sourceProgress, len(f.sources))
	}
	if len(progress) != len(f.sources) {
		return false, fmt.Errorf("region %s has %d sources, not %d", f.target.region, len(progress), len(f.sources))
	}
	for i, source := range f.sources {
		t := source.table.Load()
		if err := cmp.Or(source.DamageError(), f.target.adoptSchema(ctx, t)); err != nil {
			return false, err
		}
		if progress[i].Exact && progress[i].End == source.State().LastPosition() {
			continue
		}
		progress[i].Exact = false
		if err := f.copyFrom(ctx, i, t, progress); err != nil {
			return false, fmt.Errorf("fill region %s from region %s: %w", f.target.region, source.region, err)
		}
	}
	return exactEnds(progress) != nil, nil
}

// adoptSchema gives the replica the schema of a source, if that is newer.
func (r *Replica) adoptSchema(ctx context.Context, source *table) error {
	if source == nil || source.schema.GetVersion() <= r.table.Load().schema.GetVersion() {
		return nil
	}
	to := proto.CloneOf(source.definition.GetTable())
	to.PartitionRule = r.Definition().GetTable().GetPartitionRule()
	return r.SetTable(ctx, to)
}

// copyFrom advances the progress of source i with table t, from one snapshot of it.
func (f fill) copyFrom(ctx context.Context, i int, t *table, progress []sourceProgress) error {
	source := f.sources[i]
	// An error may come from either file, so it must not mark one of them as damaged.
	unattributed := func(err error) error {
		if isCorruptionError(err) {
			return errors.New(err.Error())
		}
		return err
	}
	if progress[i].CaptureID == "" {
		if err := source.startCapture(ctx); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(source.lifetimeContext(), cancel)()
	return source.withFile(func(file *sqliteFile) error {
		// With ctx, the rollback could run in the background, after the file has been closed.
		from, err := file.reader.BeginTx(context.WithoutCancel(ctx), &sql.TxOptions{ReadOnly: true})
		if err != nil {
			return err
		}
		defer func() { _ = from.Rollback() }() // it has only read
		return unattributed(f.target.update(ctx, 0, func(to *sql.Tx, s *State) error {
			if s.StoredSeq > 0 {
				return errors.New("the replica has a log of its own")
			}
			step := fillStep{fill: f, index: i, source: t, from: from, to: to, state: s}
			if err := step.run(ctx, progress); err != nil {
				return unattributed(err)
			}
			return writeFillProgress(ctx, to, progress)
		}))
	})
}

// Filled returns the log position of each source whose state the replica has. It returns nil if a
// call of Fill is incomplete.
func (r *Replica) Filled(ctx context.Context) ([]datanode.Position, error) {
	progress, err := r.readFillProgress(ctx)
	return exactEnds(progress), err
}

func exactEnds(progress []sourceProgress) (ends []datanode.Position) {
	for _, p := range progress {
		if !p.Exact {
			return nil
		}
		ends = append(ends, datanode.Position(p.End))
	}
	return ends
}

// FinishFill begins the log with datanode.InheritedEntry. The entry is committed and has no record,
// so a replica without it gets a full copy. FinishFill can be repeated.
func (r *Replica) FinishFill(ctx context.Context) error {
	return r.update(ctx, 0, func(tx *sql.Tx, s *State) error {
		if s.StoredSeq > 0 {
			return nil
		}
		first := datanode.InheritedEntry
		s.LogEpoch, s.StoredSeq, s.Committed, s.LogFirst = first.Epoch, first.Seq, first.Seq, first.Seq+1
		return execAll(ctx, tx, fmt.Sprintf("INSERT INTO epochs VALUES (%d, %d)", first.Seq, first.Epoch), "DROP TABLE IF EXISTS rowid_blocks")
	})
}

// readFillProgress returns nil before the first step.
func (r *Replica) readFillProgress(ctx context.Context) (progress []sourceProgress, err error) {
	err = r.withFile(func(f *sqliteFile) error {
		var data []byte
		if err := f.reader.QueryRowContext(ctx, "SELECT max(value) FROM meta WHERE key = 'fill'").Scan(&data); data == nil {
			return err
		}
		return gob.NewDecoder(bytes.NewReader(data)).Decode(&progress)
	})
	if err != nil {
		return nil, fmt.Errorf("read the fill progress of region %s: %w", r.region, err)
	}
	return progress, nil
}

func writeFillProgress(ctx context.Context, tx *sql.Tx, progress []sourceProgress) error {
	var data bytes.Buffer
	if err := gob.NewEncoder(&data).Encode(progress); err != nil {
		return err
	}
	_, err := tx.ExecContext(ctx, "INSERT OR REPLACE INTO meta VALUES ('fill', ?)", data.Bytes())
	return err
}
