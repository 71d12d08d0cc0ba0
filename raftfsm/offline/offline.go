// Package offline modifies stopped members, for clusters that can't recover by themselves:
//
//   - Restore creates the first member of a cluster from a snapshot.
//   - Rehearse does the same for a copy that runs beside the original.
//   - Rebuild is Restore without a snapshot.
//   - Recover turns a survivor of quorum loss into a single-member cluster.
//   - SetAddresses stores the new addresses of all members.
//
// After Restore and Recover, acknowledged changes may be missing. So the cluster starts as a new
// incarnation, quarantined until an operator confirms it. Old members that contact it shut down
// permanently. Both operations therefore refuse to run while the old cluster has a quorum.
//
// The commands are "metasrv restore", "rebuild", "recover" and "set-addresses". This package
// decides what happens, and raftfsm.StoppedMember reads and writes the files. The tests of
// both are in raftfsm/offline*_test.go.
package offline

import (
	"fmt"
	"io"

	"github.com/metasrv/metasrv/raftfsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/peernet"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Member describes a stopped member whose data directory is to be created or changed.
type Member struct {
	ID string
	// RaftAddr is the address at which other members will dial the member.
	RaftAddr string
	// DataDir is the data folder of the member.
	DataDir  string
	Appliers []state.Applier
	// LogStore is the log format of a restored member. A recovered member keeps its format.
	LogStore logstore.Kind
	// Network is used to check whether other members are running. The default is TCP.
	Network peernet.Network
	// Adopters are hooks that advance each package's id and version sequences past any values that
	// clients may have seen.
	Adopters []state.RestoreHook
	// ExpectedClusterID, unless 0, is the only cluster that may be restored, rebuilt or recovered.
	ExpectedClusterID uint64
}

func (m Member) checkClusterID(id uint64) error {
	if m.ExpectedClusterID != 0 && id != m.ExpectedClusterID {
		return &raftfsm.UnexpectedClusterError{Found: id, Expected: m.ExpectedClusterID}
	}
	return nil
}

func (m Member) asStoppedMember() raftfsm.StoppedMember {
	return raftfsm.StoppedMember{MemberID: m.ID, RaftAddr: m.RaftAddr, DataDir: m.DataDir, Appliers: m.Appliers, LogStore: m.LogStore}
}

// Restore creates m.DataDir, which must be absent or empty, from the snapshot in r. It fails if m
// reuses an old member's address while the old cluster still has a quorum. With another
// address, that quorum only causes a warning. origin is a human-readable description of the
// snapshot's source.
func (m Member) Restore(r io.Reader, origin string) (raftfsm.StateSummary, error) {
	saved, err := m.readSnapshot(r)
	if err != nil {
		return saved.Found, err
	}
	current := m.currentMembers(saved.Found)
	for _, members := range [][]raftfsm.Member{saved.Members, current} {
		found := saved.Found
		if found.Members = members; !m.reusesAddressOf(members) {
			continue
		}
		if err := m.checkClusterIsDown(found, ""); err != nil {
			return saved.Found, err
		}
	}
	saved.Warnings = m.runningClusterWarnings(saved.Found, current)
	return saved.Found, m.asStoppedMember().Create(saved, machine.RestoreOptions{Origin: origin, Adopters: m.Adopters})
}

// Rehearse is like Restore, but marks the cluster as a rehearsal: see machine.IsRehearsal. It
// contacts no old member, and always refuses their addresses.
func (m Member) Rehearse(r io.Reader, origin string) (raftfsm.StateSummary, error) {
	saved, err := m.readSnapshot(r)
	if err != nil {
		return saved.Found, err
	}
	if m.reusesAddressOf(saved.Members) {
		return saved.Found, fmt.Errorf("%s is the raft address of a member in the backup. A rehearsal needs its own addresses", m.RaftAddr)
	}
	return saved.Found, m.asStoppedMember().Create(saved, machine.RestoreOptions{Origin: origin, Adopters: m.Adopters, Rehearsal: true})
}

// readSnapshot reads a snapshot that m may restore. The state is never nil.
func (m Member) readSnapshot(r io.Reader) (*raftfsm.SavedState, error) {
	if err := m.asStoppedMember().CheckEmpty(); err != nil {
		return &raftfsm.SavedState{}, err
	}
	saved, err := raftfsm.ReadSnapshot(r)
	if err != nil {
		return &raftfsm.SavedState{}, err
	}
	saved.LogStore = m.LogStore
	return saved, m.checkClusterID(saved.ClusterID)
}

// Rebuild creates a data folder for a cluster whose members and backups are all lost. The state has
// only the id of the cluster. The folder must be absent or empty.
func (m Member) Rebuild(clusterID uint64, origin string) (raftfsm.StateSummary, error) {
	if err := m.checkClusterID(clusterID); err != nil {
		return raftfsm.StateSummary{}, err
	}
	lost := raftfsm.EmptyState(clusterID)
	lost.LogStore = m.LogStore
	return lost.Found, m.asStoppedMember().Create(lost, machine.RestoreOptions{Origin: origin, Adopters: m.Adopters})
}

// Recover turns m, a survivor of quorum loss, into a single-member cluster. It fails if m and the
// running members would form a quorum, or if another member was already recovered. It calls confirm
// before replacing any file. kept is the directory to which the old files were moved.
func (m Member) Recover(origin string, confirm func(raftfsm.StateSummary) error) (found raftfsm.StateSummary, kept string, err error) {
	saved, err := m.asStoppedMember().Read()
	if err != nil {
		return raftfsm.StateSummary{}, "", err
	}
	// Without a cluster id there is nothing to recover, and no way to check whether the cluster
	// still runs.
	if saved.ClusterID == 0 {
		return saved.Found, "", fmt.Errorf("member %s has no state of a cluster: recover another member, or bootstrap a new cluster", m.ID)
	}
	if err := m.checkClusterID(saved.ClusterID); err != nil {
		return saved.Found, "", err
	}
	if err := m.checkClusterIsDown(saved.Found, m.ID); err != nil {
		return saved.Found, "", err
	}
	if err := confirm(saved.Found); err != nil {
		return saved.Found, "", err
	}
	kept, err = m.asStoppedMember().Replace(saved, machine.RestoreOptions{Origin: origin, KeepIDs: true, Adopters: m.Adopters})
	return saved.Found, kept, err
}
