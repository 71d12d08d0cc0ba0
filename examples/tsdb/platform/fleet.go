package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// fleet manages the datanode processes on this machine.
type fleet struct {
	metasrv metasrvpb.ClusterClient
	mu      sync.Mutex // guards cluster and supervisedIDs
	cluster local.Cluster
	// supervisedIDs lists the ids of the datanodes that have been live at least once. Only these
	// are restarted when they exit.
	supervisedIDs []uint64
	// environment lists extra environment variables for the datanode processes.
	environment []string
	// speed is the fraction of a CPU core that each datanode may use. 0 means no limit.
	speed float64
}

// startAll restarts this machine's existing datanodes. If there are none, it creates count new
// ones.
func (f *fleet) startAll(ctx context.Context, count uint64, log *slog.Logger) error {
	found, err := f.startExistingDatanodes(ctx)
	if found || err != nil {
		return err
	}
	return f.startNewDatanodes(ctx, count, log)
}

// startExistingDatanodes starts a datanode for each existing data folder, and reports whether it
// started any. It doesn't wait for them to become live, because the supervise loop restarts any
// that fail. Datanodes that were removed from metasrv are skipped, but their folders are kept.
func (f *fleet) startExistingDatanodes(ctx context.Context) (found bool, err error) {
	folders, err := filepath.Glob(filepath.Join(f.cluster.Dir, "datanode-*[0-9]"))
	if err != nil {
		return false, err
	}
	for _, folder := range folders {
		var id uint64
		if _, err := fmt.Sscanf(filepath.Base(folder), "datanode-%d", &id); err != nil {
			continue
		}
		known, err := f.isRegistered(ctx, id)
		if err != nil {
			return found, err
		}
		if !known {
			continue
		}
		if err := f.resumeDatanode(id); err != nil {
			return found, err
		}
		found = true
	}
	return found, nil
}

// startNewDatanodes starts new datanodes with the numbers 1 to count, and waits until they are
// live. It returns an error if all of them fail.
func (f *fleet) startNewDatanodes(ctx context.Context, count uint64, log *slog.Logger) error {
	errs := make([]error, count)
	var starting sync.WaitGroup
	for i := range errs {
		starting.Go(func() {
			id := uint64(i) + 1
			if errs[i] = f.start(ctx, id); errs[i] != nil {
				log.Error("a new datanode could not be started", "node_id", id, "error", errs[i])
			}
		})
	}
	starting.Wait()
	if slices.Contains(errs, nil) {
		return nil
	}
	return errors.Join(errs...)
}

// resumeDatanode starts a datanode left by a previous run of the platform. It fails only for causes
// that affect all datanodes, such as a missing binary.
func (f *fleet) resumeDatanode(id uint64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.launchDatanodeLocked(id); err != nil {
		return err
	}
	f.supervisedIDs = append(f.supervisedIDs, id)
	return nil
}

// launchDatanodeLocked starts a datanode process and, on success, adds it to the fleet. The caller
// must hold f.mu.
func (f *fleet) launchDatanodeLocked(id uint64) error {
	d, err := f.cluster.AddDatanode(id)
	if err != nil {
		return err
	}
	d.Environment, d.Speed = f.environment, f.speed
	if err := f.cluster.StartDatanode(d); err != nil {
		f.cluster.Datanodes = f.cluster.Datanodes[:len(f.cluster.Datanodes)-1]
		return err
	}
	return nil
}

// stop stops all datanodes concurrently and waits for them.
func (f *fleet) stop() {
	f.mu.Lock()
	defer f.mu.Unlock()
	var stopping sync.WaitGroup
	for _, d := range f.cluster.Datanodes {
		stopping.Go(func() { _ = d.Process.Stop() }) // the process exits even on error
	}
	stopping.Wait()
}

// isRegistered reports whether datanode id is registered with metasrv. It retries errors for up to
// a minute.
func (f *fleet) isRegistered(ctx context.Context, id uint64) (known bool, err error) {
	err = poll(ctx, time.Minute, "metasrv responds", func() (bool, error) {
		_, err := f.metasrv.GetNode(ctx, &metasrvpb.GetNodeRequest{NodeId: id})
		known = err == nil
		return known || errors.Is(err, metasrv.ErrNodeNotFound), nil
	})
	return known, err
}

// startTimeout is how long a datanode may take to become live. It is long because startup may read
// a lot of data.
const startTimeout = 10 * time.Minute

// start starts datanode id and waits until metasrv reports it as live. A new datanode that fails to
// become live is stopped again.
func (f *fleet) start(ctx context.Context, id uint64) error {
	f.mu.Lock()
	if f.indexOf(id) < 0 {
		if err := f.launchDatanodeLocked(id); err != nil {
			f.mu.Unlock()
			return err
		}
	}
	f.mu.Unlock()
	err := poll(ctx, startTimeout, fmt.Sprintf("datanode %d is live", id), func() (bool, error) {
		if err := f.startupError(id); err != nil {
			return false, err
		}
		resp, err := f.metasrv.GetNode(ctx, &metasrvpb.GetNodeRequest{NodeId: id})
		return err == nil && resp.GetNode().GetState() == metasrvpb.NodeState_NODE_STATE_LIVE, nil
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	switch i := f.indexOf(id); {
	case slices.Contains(f.supervisedIDs, id):
	case err == nil:
		f.supervisedIDs = append(f.supervisedIDs, id)
	case i >= 0 && ctx.Err() == nil:
		_ = f.cluster.Datanodes[i].Process.Stop() // the process exits even on error
		f.cluster.Datanodes = slices.Delete(f.cluster.Datanodes, i, i+1)
	}
	return err
}

// startupError returns an error if datanode id exited before it ever became live.
func (f *fleet) startupError(id uint64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := f.indexOf(id)
	if i < 0 || slices.Contains(f.supervisedIDs, id) {
		return nil
	}
	return f.cluster.Datanodes[i].Process.CheckRunning()
}

// remove drains datanode id, stops it, removes it from metasrv and deletes its data. It is safe to
// call again after an interruption, such as a platform restart.
func (f *fleet) remove(ctx context.Context, id uint64, reason string) error {
	if !f.hasDatanode(id) {
		known, err := f.isRegistered(ctx, id)
		if known {
			return fmt.Errorf("datanode %d doesn't run on this machine", id)
		}
		return err // nil if the datanode was already removed
	}
	if err := f.runProcedure(ctx, id, metasrvpb.ProcedureKind_PROCEDURE_KIND_DRAIN_NODE, &metasrvpb.StartProcedureRequest{
		Reason: reason, Procedure: &metasrvpb.StartProcedureRequest_DrainNode{DrainNode: &metasrvpb.DrainNode{NodeId: id}},
	}); err != nil {
		return err
	}
	if err := f.decommissionDatanode(id); err != nil {
		return err
	}
	if err := f.runProcedure(ctx, id, metasrvpb.ProcedureKind_PROCEDURE_KIND_REMOVE_NODE, &metasrvpb.StartProcedureRequest{
		Reason: reason, Procedure: &metasrvpb.StartProcedureRequest_RemoveNode{RemoveNode: &metasrvpb.RemoveNode{NodeId: id}},
	}); err != nil {
		return err
	}
	return os.RemoveAll(f.decommissionedDataDir(id))
}

// decommissionedDataDir returns the path to which a drained datanode's folder is renamed, so that
// the datanode is not restarted.
func (f *fleet) decommissionedDataDir(id uint64) string {
	return filepath.Join(f.cluster.Dir, fmt.Sprintf("retired-%d", id))
}

// hasDatanode reports whether datanode id is in the fleet, or is drained and awaits deletion on
// this machine.
func (f *fleet) hasDatanode(id uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, err := os.Stat(f.decommissionedDataDir(id))
	return err == nil || f.indexOf(id) >= 0
}

// indexOf returns the index of datanode id in f.cluster.Datanodes, or -1. The caller must hold
// f.mu.
func (f *fleet) indexOf(id uint64) int {
	return slices.IndexFunc(f.cluster.Datanodes, func(d *local.Datanode) bool { return d.ID == id })
}

// decommissionDatanode stops a datanode and renames its folder, so that it is never restarted.
func (f *fleet) decommissionDatanode(id uint64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := f.indexOf(id)
	if i < 0 {
		return nil
	}
	d := f.cluster.Datanodes[i]
	_ = d.Process.Stop() // the process exits even on error
	f.cluster.Datanodes = slices.Delete(f.cluster.Datanodes, i, i+1)
	return os.Rename(d.Dir, f.decommissionedDataDir(id))
}

// runProcedure starts a drain or removal procedure for node, and waits for the procedure to finish.
// If a procedure of the same kind is already running, it waits for that procedure. It returns nil
// if the node has already been removed.
func (f *fleet) runProcedure(ctx context.Context, node uint64, kind metasrvpb.ProcedureKind, req *metasrvpb.StartProcedureRequest) error {
	started, err := f.metasrv.StartProcedure(ctx, req)
	id := started.GetProcedure().GetProcedureId()
	if errors.Is(err, metasrv.ErrProcedureConflict) {
		list, listErr := f.metasrv.ListProcedures(ctx, &metasrvpb.ListProceduresRequest{NodeId: node})
		if listErr != nil {
			return listErr
		}
		for _, p := range list.GetProcedures() {
			if p.GetKind() == kind {
				id, err = p.GetProcedureId(), nil
			}
		}
	}
	if errors.Is(err, metasrv.ErrNodeNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	return poll(ctx, 24*time.Hour, fmt.Sprintf("procedure %d is done", id), func() (bool, error) {
		resp, err := f.metasrv.GetProcedure(ctx, &metasrvpb.GetProcedureRequest{ProcedureId: id})
		switch p := resp.GetProcedure(); {
		case err != nil:
			return false, nil // keep polling, because metasrv may be electing a leader
		case p.GetState() == metasrvpb.ProcedureState_PROCEDURE_STATE_FAILED || p.GetState() == metasrvpb.ProcedureState_PROCEDURE_STATE_CANCELLED:
			return false, fmt.Errorf("procedure %d: %s", id, p.GetError())
		default:
			return p.GetState() == metasrvpb.ProcedureState_PROCEDURE_STATE_DONE, nil
		}
	})
}

// poll calls condition every second until it returns true or an error, or until the timeout
// expires.
func poll(ctx context.Context, timeout time.Duration, what string, condition func() (bool, error)) error {
	for end := time.Now().Add(timeout); time.Now().Before(end); {
		if ok, err := condition(); ok || err != nil {
			return err
		}
		if !sleep.For(ctx, time.Second) {
			return ctx.Err()
		}
	}
	return fmt.Errorf("not within %s: %s", timeout, what)
}
