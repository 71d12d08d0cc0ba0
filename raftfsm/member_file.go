package raftfsm

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

// memberFile records how a member has bootstrapped or joined its cluster. It is a small file beside
// the log and the checkpoint, and is always replaced as a whole.
type memberFile struct {
	path string
	// mu guards the fields that change while the member runs.
	mu sync.Mutex

	// Nonce is a random id of this data folder, used to detect that a folder was replaced. It
	// doesn't change once the member is open.
	Nonce uint64 `json:"nonce,string"`
	// InitialNonces maps the id of each initial member to the random id (Nonce) of its data folder.
	// It is set when this member bootstraps the cluster.
	InitialNonces map[string]uint64 `json:"founders,omitempty"`
	// InitialServers is the first raft configuration, if this member has bootstrapped the cluster
	// with ClusterAuto.
	InitialServers []Server `json:"initial_servers,omitempty"`
	// MemberID is the id of a member that has run with ClusterAuto.
	MemberID string `json:"member_id,omitempty"`
	// ClusterID and Incarnation identify the cluster that the member has bootstrapped or joined.
	ClusterID   uint64 `json:"cluster_id,string,omitempty"`
	Incarnation uint64 `json:"incarnation,string,omitempty"`
	// Moved holds the new raft addresses that an operator assigned while this member was stopped.
	Moved addressOverrideMap `json:"moved,omitempty"`
	// PreviousAddr is this member's former raft address, if the address changed in a single-member
	// cluster.
	PreviousAddr string `json:"left,omitempty"`
	// EndReason, if not empty, is why the member must never start again, such as its removal.
	EndReason string `json:"ended,omitempty"`
}

// openMemberFile reads member.json in dir, or creates it if it is missing.
func openMemberFile(dir string) (*memberFile, error) {
	f := &memberFile{path: filepath.Join(dir, memberFileName)}
	content, err := os.ReadFile(f.path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		f.Nonce = randomID()
		return f, f.save()
	case err != nil:
		return nil, err
	}
	if err := json.Unmarshal(content, f); err != nil {
		return nil, fmt.Errorf("%s is damaged (%w). Restore it from a copy of this folder, or "+disk.ReplaceMemberAdvice, f.path, err)
	}
	return f, nil
}

// save writes f to disk atomically and durably.
func (f *memberFile) save() error {
	content, err := json.MarshalIndent(f, "", "  ")
	if err != nil {
		return err
	}
	next := f.path + ".next"
	file, err := os.OpenFile(next, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(append(content, '\n'))
	if err = errors.Join(err, file.Sync(), file.Close()); err != nil {
		return fmt.Errorf("write %s: %w", next, err)
	}
	if err := os.Rename(next, f.path); err != nil {
		return err
	}
	return disk.SyncDir(filepath.Dir(f.path))
}

// edit calls change with f.mu held, and saves the result.
func (f *memberFile) edit(change func(*memberFile)) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(f)
	return f.save()
}

// view calls read with f.mu held.
func (f *memberFile) view(read func(*memberFile)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	read(f)
}

// randomID returns a random number that is practically unique. It is never 0, which means none.
func randomID() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.BigEndian.Uint64(b[:]) | 1
}
