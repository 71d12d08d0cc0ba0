package datanode

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/metasrv/metasrv"
)

const (
	// reserveFile holds disk space that the node gives up when the disk is full, because deleting
	// rows needs space too. It has maxReserveBytes, or 1/reserveDivisor of a smaller disk.
	reserveFile                     = "RESERVE"
	maxReserveBytes, reserveDivisor = 64 << 20, 8
)

func isOutOfSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// keepReserve makes the folder hold a reserve from now on.
func (f *Folder) keepReserve() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.keepsReserve = true
	_ = f.recordProbe(f.checkSpace()) // LastDiskError returns it
}

// checkSpace probes the disk. If it is full, checkSpace gives the reserve up, and returns
// ErrDiskFull until there is space for it again. f.mu is held, or f is not shared yet.
func (f *Folder) checkSpace() error {
	if err := f.checkPresent(); err != nil {
		return err
	}
	err := f.allocateReserve()
	if err == nil {
		err = f.writeProbeFile(probeBytes)
	}
	if !isOutOfSpace(err) {
		return err
	}
	_ = os.Remove(filepath.Join(f.path, reserveFile)) // the probe shows whether that has helped
	return cmp.Or(f.writeProbeFile(reserveProbeBytes), ErrDiskFull)
}

// allocateReserve creates the reserve, unless it exists. Half as much must stay free, so that the
// disk isn't full again at once.
func (f *Folder) allocateReserve() error {
	path, disk := filepath.Join(f.path, reserveFile), f.DiskUsage()
	size := min(maxReserveBytes, disk.Total/reserveDivisor)
	if _, err := os.Stat(path); err == nil || !f.keepsReserve || size == 0 {
		return nil
	}
	if disk.Free < size+size/2 {
		return ErrDiskFull
	}
	file, err := os.OpenFile(path+tempSuffix, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err == nil {
		if err = preallocate(file, int64(size)); errors.Is(err, errors.ErrUnsupported) {
			_, err = io.CopyN(file, rand.Reader, int64(size)) // a file system can't compress it
		}
		if err = errors.Join(err, file.Close()); err == nil {
			err = os.Rename(file.Name(), path)
		}
	}
	if _ = os.Remove(path + tempSuffix); !isOutOfSpace(err) {
		return nil // the probe finds other faults
	}
	return err
}

// checkSpaceToFollow keeps a leader's entries out of the reserve. Its probes pass, so that a
// complete follower stays in sync.
func (g *region) checkSpaceToFollow(route *Route) error {
	err := g.m.cfg.Store.LastDiskError()
	if !errors.Is(err, ErrDiskFull) || route.LogSequence != nil && route.GetLogSequence() <= g.m.state(g.id).LogEnd.Seq {
		return nil
	}
	return fmt.Errorf("region %s: %w", g.id, err)
}

// Reopener is a Store that starts on a full disk, with a Damage for the replicas that it can't
// open.
type Reopener interface {
	// Reopen tries again to open a replica with a Damage, if the disk was the cause. The Manager
	// calls it when the disk has recovered, while nothing else changes the replica.
	Reopen(ctx context.Context, region metasrv.RegionID)
}

// reopenReplicas serves the replicas that a full disk has kept from opening.
func (m *Manager) reopenReplicas() {
	for _, id := range m.cfg.Store.Regions() {
		m.reopen(id)
	}
}

func (m *Manager) reopen(id metasrv.RegionID) {
	store, ok := m.cfg.Store.(Reopener)
	if !ok || m.state(id).Damage == nil {
		return
	}
	_ = m.withStorage(m.ctx, id, func(g *region, state ReplicaState) error { // fails only after Close
		if state.Damage != nil {
			g.lead() // ends the leadership of the closed replica
			store.Reopen(m.ctx, id)
			g.lead()
		}
		return nil
	})
}

// reopenWithSpace opens a replica again that has run out of space. If the disk is still full after
// a pause, monitor does that later.
func (m *Manager) reopenWithSpace(id metasrv.RegionID) {
	const pause = 5 * time.Second
	_ = m.cfg.Store.ProbeDisk() // it frees the reserve
	select {
	case <-m.ctx.Done():
	case <-time.After(pause):
		if m.cfg.Store.ProbeDisk() == nil {
			m.reopen(id)
		}
	}
}
