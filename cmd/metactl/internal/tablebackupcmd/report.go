package tablebackupcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/tablebackup"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/internal/plural"
)

// forEachTable calls do for each table. With several tables, it reports an error and goes on.
func (r *report) forEachTable(ctx context.Context, tables []metasrv.TableName, do func(metasrv.TableName) error) error {
	env := r.env
	var failed []string
	for _, table := range tables {
		env.Table = table
		err := explain(ctx, do(table))
		switch {
		case err == nil:
			continue
		case len(tables) == 1, ctx.Err() != nil, errors.Is(err, metasrv.ErrPermissionDenied), errors.Is(err, metasrv.ErrUnauthenticated):
			return err
		}
		text := failure.Explain(ctx, env, err)
		env.Err.Printf("error: table %s: %s\n", table, text)
		r.Failed = append(r.Failed, failureJSON{table.String(), string(text)})
		failed = append(failed, table.String())
	}
	if len(failed) == 0 {
		return nil
	}
	const maxNames = 10
	names := strings.Join(failed[:min(len(failed), maxNames)], ", ")
	if len(failed) > maxNames {
		names += ", …"
	}
	return &failure.LocalError{Err: fmt.Errorf("errors in %d of %d tables: %s", len(failed), len(tables), names)}
}

// explain keeps an error of a datanode or of the store from being blamed on the members.
func explain(ctx context.Context, err error) error {
	_, isFromMetasrv := errors.AsType[*client.Error](err)
	if err == nil || isFromMetasrv || failure.IsInterrupted(ctx, err) {
		return err
	}
	return &failure.LocalError{Err: errors.New(failure.StripGRPCBoilerplate(err.Error()))}
}

// backupJSON is a backup in the JSON output.
type backupJSON struct {
	Table     string    `json:"table"`
	ID        string    `json:"id"`
	Time      time.Time `json:"time"`
	Completed time.Time `json:"completed,omitzero"`
	ClusterID uint64    `json:"clusterId,string"`
	// Incarnation is not 0 for a cluster that was restored.
	Incarnation uint64   `json:"clusterIncarnation,string"`
	Rehearsal   bool     `json:"rehearsal,omitempty"`
	Regions     int      `json:"regions"`
	Bytes       uint64   `json:"bytes,string"`
	Programs    []string `json:"programs,omitempty"`
	// RestoredAs is the name of the table that a restore has made.
	RestoredAs string `json:"restoredAs,omitempty"`
	Error      string `json:"error,omitempty"`
}

func toJSON(b tablebackup.Backup) backupJSON {
	described := backupJSON{
		Table: b.Table.String(), ID: b.ID, Time: b.Time, ClusterID: b.Manifest.GetClusterId(),
		Incarnation: b.Manifest.GetClusterIncarnation(), Rehearsal: b.Manifest.GetRehearsal(),
		Regions: len(b.Manifest.GetRegions()), Bytes: b.Bytes(), Programs: b.Programs(),
	}
	if b.Err != nil {
		described.Error = b.Err.Error()
	}
	if b.Manifest != nil {
		described.Completed = time.UnixMilli(b.Manifest.GetCompletedAtMs()).UTC()
	}
	return described
}

// report prints a line for each step at once, or collects the steps for the JSON output.
type report struct {
	env     *ctl.Env
	Backups []backupJSON  `json:"backups"`
	Deleted []backupJSON  `json:"deleted,omitempty"`
	Failed  []failureJSON `json:"failed,omitempty"`
}

// failureJSON is one of several tables whose step has failed.
type failureJSON struct {
	Table string `json:"table"`
	Error string `json:"error"`
}

func newReport(env *ctl.Env) *report { return &report{env: env, Backups: []backupJSON{}} }

func (r *report) printf(format string, args ...any) {
	if r.env.Format != output.FormatJSON {
		r.env.Out.Printf(format, args...)
	}
}

func (r *report) addDeleted(deleted ...tablebackup.Backup) {
	for _, b := range deleted {
		r.Deleted = append(r.Deleted, toJSON(b))
		r.printf("deleted backup %s of table %s\n", b.ID, b.Table)
	}
}

// end prints the JSON output, unless the command has failed without a result. It returns err.
func (r *report) end(err error) error {
	if r.env.Format != output.FormatJSON || err != nil && len(r.Backups)+len(r.Deleted)+len(r.Failed) == 0 {
		return err
	}
	return errors.Join(err, output.WriteJSON(r.env.Out, r))
}

// describeSize returns the regions and the bytes of a backup.
func describeSize(b tablebackup.Backup) string {
	return plural.Count(len(b.Manifest.GetRegions()), "region") + ", " + output.Size(b.Bytes())
}
