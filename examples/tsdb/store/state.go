package store

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// State is a replica's persistent metadata: its role, epoch, configuration and log range.
type State struct {
	LeaderEpoch uint64
	// ConfVersion is the version of Config.
	ConfVersion uint64
	Role        metasrvpb.ReplicaRole
	// Demoted means that the replica led in LeaderEpoch and has stopped acknowledging writes.
	Demoted bool
	// Config is the last known configuration of the region. It must not be changed in place.
	Config *metasrvpb.RegionConfig
	// EpochStart is the sequence number of the last write before LeaderEpoch. It is valid only on
	// the leader.
	EpochStart uint64
	// LogEpoch and StoredSeq are the epoch and sequence number of the last stored write. Both are 0
	// before the first write.
	LogEpoch, StoredSeq uint64
	// Committed is the highest sequence number known to be committed. Writes up to it are never
	// rolled back.
	Committed uint64
	// LogFirst is the sequence number of the oldest retained log record. It exceeds StoredSeq if
	// the log is empty. LogBytes is the total size of the retained records.
	LogFirst, LogBytes uint64
	// Rows is the approximate number of rows.
	Rows uint64
}

// Leads reports whether the replica has the leader role and has not been demoted. It doesn't check
// the lease.
func (s State) Leads() bool {
	return s.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER && !s.Demoted
}

// LastPosition returns the position of the last stored write.
func (s State) LastPosition() Position { return Position{s.LogEpoch, s.StoredSeq} }

// InSync reports whether a replica is in the in-sync set of Config.
func (s State) InSync(id metasrv.ReplicaID) bool {
	return slices.ContainsFunc(s.Config.GetReplicas(), func(r *metasrvpb.ReplicaConfig) bool {
		return r.GetReplicaId() == uint64(id) && r.GetInSync()
	})
}

// IsOlderThan reports whether (s.LeaderEpoch, s.ConfVersion) is older than (epoch, conf).
func (s State) IsOlderThan(epoch, conf uint64) bool {
	return epoch > s.LeaderEpoch || epoch == s.LeaderEpoch && conf > s.ConfVersion
}

// IsNewerThan reports whether (s.LeaderEpoch, s.ConfVersion) is newer than (epoch, conf).
func (s State) IsNewerThan(epoch, conf uint64) bool {
	return epoch < s.LeaderEpoch || epoch == s.LeaderEpoch && conf < s.ConfVersion
}

// initialState returns the state of a new replica. All replicas of a new table are in sync, because
// they are empty.
func initialState(d *tsdbpb.CreateRegionRequest) State {
	s := State{
		LeaderEpoch: d.GetRoute().GetLeaderEpoch(), ConfVersion: d.GetConfVersion(), Role: d.GetRole(), LogFirst: 1,
		Config: &metasrvpb.RegionConfig{
			RegionId: d.GetRoute().GetRegionId(), LeaderEpoch: d.GetRoute().GetLeaderEpoch(), ConfVersion: d.GetConfVersion(),
			LeaderReplicaId: d.GetLeaderReplicaId(),
		},
	}
	if d.GetRole() == metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER {
		return s // a learner gets the configuration later
	}
	s.Config.Replicas = []*metasrvpb.ReplicaConfig{{ReplicaId: d.GetRoute().GetReplicaId(), InSync: true}}
	for _, p := range d.GetPeers() {
		s.Config.Replicas = append(s.Config.Replicas,
			&metasrvpb.ReplicaConfig{ReplicaId: p.GetReplicaId(), Peer: p.GetPeer(), InSync: true})
	}
	if d.GetRole() == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER {
		s.Config.LeaderReplicaId = d.GetRoute().GetReplicaId()
	}
	return s
}

// UpdateState calls fn to modify the replica's State, and persists the result before returning.
func (r *Replica) UpdateState(ctx context.Context, fn func(s *State) error) error {
	err := r.update(ctx, 0, func(tx *sql.Tx, s *State) error {
		hadTargets := s.hasTargets()
		if err := fn(s); err != nil || !hadTargets || s.hasTargets() {
			return err
		}
		return stopCapture(ctx, tx)
	})
	if err != nil {
		return fmt.Errorf("change region %s: %w", r.region, err)
	}
	return nil
}

// update runs fn in a write transaction with the state read from the file, and persists fn's
// changes. rows is the row count of the transaction's largest write.
//
// On error the in-memory state is unchanged. A failed commit may still have reached the file, which
// is safe because each update rereads the state from the file.
func (r *Replica) update(ctx context.Context, rows int, fn func(tx *sql.Tx, s *State) error) error {
	if err := r.writeLock.Acquire(ctx, 1); err != nil {
		return err
	}
	defer r.writeLock.Release(1)
	return r.withFile(func(f *sqliteFile) error {
		f.written.Store(false) // a failed transaction may close the connection
		defer func() {
			if !f.written.Load() {
				r.invalidateChunks()
			}
		}()
		if err := f.setTempStore(ctx, rows); err != nil {
			return err
		}
		if err := f.prepareStateStatements(ctx); err != nil {
			return err
		}
		tx, err := f.writer.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }() // =
		s, err := scanState(tx.StmtContext(ctx, f.selectState).QueryRowContext(ctx))
		if err != nil {
			return err
		}
		s.Rows = r.State().Rows // the row count in memory is newer
		before := s
		if err := fn(tx, &s); err != nil {
			return err
		}
		if err := r.compactLog(ctx, tx, before, &s); err != nil {
			return err
		}
		if err := execState(ctx, tx.StmtContext(ctx, f.replaceState), s); err != nil {
			return err
		}
		if err := tx.Commit(); err != nil {
			return err
		}
		f.written.Store(true)
		r.mu.Lock()
		defer r.mu.Unlock()
		counted := r.state.Rows // the rows may have been counted during the transaction
		r.state = s
		r.state.Rows = max(counted+s.Rows, before.Rows) - before.Rows
		if before.StoredSeq != s.StoredSeq {
			r.rowsSinceCount += max(s.Rows, before.Rows) - min(s.Rows, before.Rows) + 1
		}
		return nil
	})
}

// querier is implemented by *sql.DB and *sql.Tx.
type querier interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

const stateTableDDL = `CREATE TABLE state (id INTEGER PRIMARY KEY CHECK (id = 1), leader_epoch INTEGER NOT NULL, conf_version INTEGER NOT NULL,
	role INTEGER NOT NULL, demoted INTEGER NOT NULL, epoch_start INTEGER NOT NULL, log_epoch INTEGER NOT NULL,
	stored_seq INTEGER NOT NULL, committed_seq INTEGER NOT NULL, log_first INTEGER NOT NULL, log_bytes INTEGER NOT NULL,
	rows INTEGER NOT NULL, config BLOB NOT NULL) STRICT`

const (
	selectStateSQL = `SELECT leader_epoch, conf_version, role, epoch_start, log_epoch, stored_seq, committed_seq,
		log_first, log_bytes, rows, demoted, config FROM state`
	replaceStateSQL = `INSERT OR REPLACE INTO state (id, leader_epoch, conf_version, role, demoted, epoch_start, log_epoch,
		stored_seq, committed_seq, log_first, log_bytes, rows, config) VALUES (1, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`
)

// prepareStateStatements prepares the statements that each update runs, unless f has them. Parsing
// them takes longer than running them. The caller holds the replica's writeLock.
func (f *sqliteFile) prepareStateStatements(ctx context.Context) (err error) {
	if f.selectState == nil {
		f.selectState, err = f.writer.PrepareContext(ctx, selectStateSQL)
	}
	if err == nil && f.replaceState == nil {
		f.replaceState, err = f.writer.PrepareContext(ctx, replaceStateSQL)
	}
	return err
}

// readState reads the state from a file. It returns ErrDamaged if the state is missing or invalid.
func readState(ctx context.Context, q querier) (State, error) {
	return scanState(q.QueryRowContext(ctx, selectStateSQL))
}

func scanState(row *sql.Row) (State, error) {
	var n [10]int64
	var demoted bool
	var config []byte
	err := row.Scan(&n[0], &n[1], &n[2], &n[3], &n[4], &n[5], &n[6], &n[7], &n[8], &n[9], &demoted, &config)
	if errors.Is(err, sql.ErrNoRows) {
		return State{}, fmt.Errorf("%w: it has no state", ErrDamaged)
	}
	if err != nil {
		return State{}, fmt.Errorf("read state: %w", err)
	}
	for _, v := range n {
		if v < 0 {
			return State{}, fmt.Errorf("%w: its state has negative numbers", ErrDamaged)
		}
	}
	s := State{
		LeaderEpoch: uint64(n[0]), ConfVersion: uint64(n[1]), Role: metasrvpb.ReplicaRole(n[2]), Demoted: demoted,
		EpochStart: uint64(n[3]), LogEpoch: uint64(n[4]), StoredSeq: uint64(n[5]), Committed: uint64(n[6]),
		LogFirst: uint64(n[7]), LogBytes: uint64(n[8]), Rows: uint64(n[9]), Config: &metasrvpb.RegionConfig{},
	}
	if err := proto.Unmarshal(config, s.Config); err != nil {
		return State{}, fmt.Errorf("%w: its configuration can't be read: %w", ErrDamaged, err)
	}
	return s, nil
}

func writeState(ctx context.Context, tx *sql.Tx, s State) error {
	replace, err := tx.PrepareContext(ctx, replaceStateSQL)
	if err != nil {
		return err
	}
	defer func() { _ = replace.Close() }()
	return execState(ctx, replace, s)
}

// execState stores s with a statement of replaceStateSQL.
func execState(ctx context.Context, replace *sql.Stmt, s State) error {
	config, err := proto.Marshal(s.Config)
	if err != nil {
		return err
	}
	if config == nil {
		config = []byte{}
	}
	_, err = replace.ExecContext(ctx,
		int64(s.LeaderEpoch), int64(s.ConfVersion), int64(s.Role), s.Demoted, int64(s.EpochStart), int64(s.LogEpoch),
		int64(s.StoredSeq), int64(s.Committed), int64(s.LogFirst), int64(s.LogBytes), int64(s.Rows), config)
	return err
}

// readMeta returns the contents of the "meta" table, which holds the replica's definition.
func readMeta(ctx context.Context, q querier) (_ map[string]any, err error) {
	rows, err := q.QueryContext(ctx, "SELECT key, value FROM meta")
	if err != nil {
		return nil, fmt.Errorf("read meta: %w", err)
	}
	defer func() { _ = rows.Close() }() // rows.Err reports any error
	meta := map[string]any{}
	for rows.Next() {
		var key string
		var value any
		if err := rows.Scan(&key, &value); err != nil {
			return nil, fmt.Errorf("read meta: %w", err)
		}
		meta[key] = value
	}
	if err := rows.Err(); err != nil {
		return nil, fmt.Errorf("read meta: %w", err)
	}
	return meta, nil
}
