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
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// fleet has the datanodes of this machine.
type fleet struct {
	metasrv metasrvpb.ClusterClient
	mu      sync.Mutex // guards cluster and live
	cluster local.Cluster
	// live has the datanodes that were live once. If one of them ends, it is started again.
	live []uint64
	// environment has variables for the datanodes.
	environment []string
	// speed is the speed of each datanode. See local.Datanode.
	speed float64
}

// startAll starts the datanodes of this machine. If there are none, it creates some.
func (f *fleet) startAll(ctx context.Context, count uint64, log *slog.Logger) error {
	found, err := f.resume(ctx)
	if found || err != nil {
		return err
	}
	return f.create(ctx, count, log)
}

// resume starts the datanodes that have a data folder, and reports whether there are any. It
// doesn't wait until they are live: see supervise. It skips datanodes that were removed from
// metasrv, and keeps their folders.
func (f *fleet) resume(ctx context.Context) (found bool, err error) {
	folders, err := filepath.Glob(filepath.Join(f.cluster.Dir, "datanode-*[0-9]"))
	if err != nil {
		return false, err
	}
	for _, folder := range folders {
		var id uint64
		if _, err := fmt.Sscanf(filepath.Base(folder), "datanode-%d", &id); err != nil {
			continue
		}
		known, err := f.known(ctx, id)
		if err != nil {
			return found, err
		}
		if !known {
			continue
		}
		if err := f.startAgain(id); err != nil {
			return found, err
		}
		found = true
	}
	return found, nil
}

// create starts new datanodes with the numbers 1 to count, and waits until they are live. It
// returns an error if all of them fail.
func (f *fleet) create(ctx context.Context, count uint64, log *slog.Logger) error {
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

// startAgain starts a datanode that was live under an earlier process of the platform. An error
// concerns all datanodes, such as a missing program.
func (f *fleet) startAgain(id uint64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.add(id); err != nil {
		return err
	}
	f.live = append(f.live, id)
	return nil
}

// add starts the process of a datanode. After an error, the datanode isn't in the fleet. f.mu is
// held.
func (f *fleet) add(id uint64) error {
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

// stop stops all datanodes at once.
func (f *fleet) stop() {
	f.mu.Lock()
	defer f.mu.Unlock()
	var stopping sync.WaitGroup
	for _, d := range f.cluster.Datanodes {
		stopping.Go(func() { _ = d.Process.Stop() }) // after an error, the process has ended too
	}
	stopping.Wait()
}

// known reports whether metasrv knows a datanode.
func (f *fleet) known(ctx context.Context, id uint64) (known bool, err error) {
	err = poll(ctx, time.Minute, "metasrv responds", func() (bool, error) {
		_, err := f.metasrv.GetNode(ctx, &metasrvpb.GetNodeRequest{NodeId: id})
		known = err == nil
		return known || errors.Is(err, metasrv.ErrNodeNotFound), nil
	})
	return known, err
}

// startTimeout is how long a datanode may take until it is live. It may have much data to read.
const startTimeout = 10 * time.Minute

// start starts a datanode, and waits until it is live. If that fails, the datanode doesn't run.
func (f *fleet) start(ctx context.Context, id uint64) error {
	f.mu.Lock()
	if f.position(id) < 0 {
		if err := f.add(id); err != nil {
			f.mu.Unlock()
			return err
		}
	}
	f.mu.Unlock()
	err := poll(ctx, startTimeout, fmt.Sprintf("datanode %d is live", id), func() (bool, error) {
		if err := f.failed(id); err != nil {
			return false, err
		}
		resp, err := f.metasrv.GetNode(ctx, &metasrvpb.GetNodeRequest{NodeId: id})
		return err == nil && resp.GetNode().GetState() == metasrvpb.NodeState_NODE_STATE_LIVE, nil
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	switch i := f.position(id); {
	case slices.Contains(f.live, id):
	case err == nil:
		f.live = append(f.live, id)
	case i >= 0 && ctx.Err() == nil:
		_ = f.cluster.Datanodes[i].Process.Stop() // after an error, the process has ended too
		f.cluster.Datanodes = slices.Delete(f.cluster.Datanodes, i, i+1)
	}
	return err
}

// failed returns an error if a datanode has ended before it was live.
func (f *fleet) failed(id uint64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := f.position(id)
	if i < 0 || slices.Contains(f.live, id) {
		return nil
	}
	return f.cluster.Datanodes[i].Process.Running()
}

// remove drains a datanode, stops its process, and removes it from metasrv and from the disk. It
// goes on where an earlier process of the platform has stopped.
func (f *fleet) remove(ctx context.Context, id uint64, why string) error {
	if !f.has(id) {
		known, err := f.known(ctx, id)
		if known {
			return fmt.Errorf("datanode %d doesn't run on this machine", id)
		}
		return err // nil: it was removed
	}
	if err := f.runProcedure(ctx, id, metasrvpb.ProcedureKind_PROCEDURE_KIND_DRAIN_NODE, &metasrvpb.StartProcedureRequest{
		Reason: why, Procedure: &metasrvpb.StartProcedureRequest_DrainNode{DrainNode: &metasrvpb.DrainNode{NodeId: id}},
	}); err != nil {
		return err
	}
	if err := f.retire(id); err != nil {
		return err
	}
	if err := f.runProcedure(ctx, id, metasrvpb.ProcedureKind_PROCEDURE_KIND_REMOVE_NODE, &metasrvpb.StartProcedureRequest{
		Reason: why, Procedure: &metasrvpb.StartProcedureRequest_RemoveNode{RemoveNode: &metasrvpb.RemoveNode{NodeId: id}},
	}); err != nil {
		return err
	}
	return os.RemoveAll(f.retiredDir(id))
}

// retiredDir returns the folder of a datanode that is drained and must not start again.
func (f *fleet) retiredDir(id uint64) string {
	return filepath.Join(f.cluster.Dir, fmt.Sprintf("retired-%d", id))
}

// has reports whether a datanode runs on this machine, or has retired here.
func (f *fleet) has(id uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, err := os.Stat(f.retiredDir(id))
	return err == nil || f.position(id) >= 0
}

// position returns the position of a datanode in the cluster, or -1. f.mu is held.
func (f *fleet) position(id uint64) int {
	return slices.IndexFunc(f.cluster.Datanodes, func(d *local.Datanode) bool { return d.ID == id })
}

// retire stops a datanode for good.
func (f *fleet) retire(id uint64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := f.position(id)
	if i < 0 {
		return nil
	}
	d := f.cluster.Datanodes[i]
	_ = d.Process.Stop() // after an error, the process has ended too
	f.cluster.Datanodes = slices.Delete(f.cluster.Datanodes, i, i+1)
	return os.Rename(d.Dir, f.retiredDir(id))
}

// runProcedure starts a procedure for a datanode, and waits until it is done. If such a procedure
// runs already, it waits for that one. For a datanode that was removed, nothing is left to do.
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
			return false, nil // metasrv may be busy with a change of its leader
		case p.GetState() == metasrvpb.ProcedureState_PROCEDURE_STATE_FAILED || p.GetState() == metasrvpb.ProcedureState_PROCEDURE_STATE_CANCELLED:
			return false, fmt.Errorf("procedure %d: %s", id, p.GetError())
		default:
			return p.GetState() == metasrvpb.ProcedureState_PROCEDURE_STATE_DONE, nil
		}
	})
}

// poll checks a condition every second until it is true.
func poll(ctx context.Context, limit time.Duration, what string, ask func() (bool, error)) error {
	for end := time.Now().Add(limit); time.Now().Before(end); {
		if ok, err := ask(); ok || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Second):
		}
	}
	return fmt.Errorf("not within %s: %s", limit, what)
}
