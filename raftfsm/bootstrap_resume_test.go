package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// countedLog counts the writes to a log. fail may return an error for each of them.
type countedLog struct {
	logstore.DB
	writes atomic.Int32
	fail   func(write int32) error
}

func (c *countedLog) StoreLogs(logs []*raft.Log) error {
	if err := c.fail(c.writes.Add(1)); err != nil {
		return err
	}
	return c.DB.StoreLogs(logs)
}

func (c *countedLog) Set(key, value []byte) error {
	if err := c.fail(c.writes.Add(1)); err != nil {
		return err
	}
	return c.DB.Set(key, value)
}

// At a first start, any write may find no space or be the last one of the process. The next start
// finishes the bootstrap, with one initial member or three.
func TestInterruptedBootstrapIsFinished(t *testing.T) {
	for _, initialMembers := range []int{1, 3} {
		for _, store := range []logstore.Kind{logstore.Bolt, logstore.WAL} {
			for name, fault := range map[string]error{"full": refuse(), "broken": syscall.EIO} {
				for write := int32(1); write <= 5; write++ {
					t.Run(fmt.Sprintf("%d %s %s %d", initialMembers, store, name, write), func(t *testing.T) {
						synctest.Test(t, func(t *testing.T) { interruptedBootstrap(t, initialMembers, store, fault, write) })
					})
				}
			}
		}
	}
}

func interruptedBootstrap(t *testing.T, initialMembers int, store logstore.Kind, fault error, write int32) {
	c := prepareCluster(t, initialMembers)
	var first []*Node
	for i := range initialMembers {
		cfg := c.config(i)
		cfg.LogStore, cfg.wal.SegmentBytes = store, shortSegment
		cfg.wrapLog = func(db logstore.DB) logstore.DB {
			return &countedLog{DB: db, fail: func(n int32) error {
				if n == write {
					return fault
				}
				return nil
			}}
		}
		n, err := Open(cfg)
		switch {
		case err == nil:
			first = append(first, n)
		case !errors.Is(err, metasrv.ErrDiskFull) && !strings.Contains(err.Error(), fault.Error()):
			t.Errorf("the first start ended with %v", err)
		}
	}
	time.Sleep(time.Second)
	for _, n := range first {
		_ = n.Close(context.Background())
	}
	c.configure = func(_ int, cfg *Config) { cfg.LogStore, cfg.wal.SegmentBytes = store, shortSegment }
	for i := range initialMembers {
		c.start(i)
	}
	_, leader := c.leader()
	mustPut(t, leader, "x")
	for _, n := range c.nodes {
		eventually(t, "all members follow", func() bool { return get(n.View(), "x") == "v" })
	}
}

// Two of three initial members start, and the bootstrap of one of them was interrupted. The cluster
// accepts that initial member as it is.
func TestHalfBootstrappedMemberCatchesUp(t *testing.T) {
	for name, state := range map[string]ClusterState{"with the flags of the first start": ClusterNew, "with those of a later one": ClusterExisting} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { halfBootstrappedCatchesUp(t, state) }) })
	}
}

func halfBootstrappedCatchesUp(t *testing.T, state ClusterState) {
	c := newCluster(t, 3)
	_, leader := c.leader()
	mustPut(t, leader, "x")
	nonce, initialMembers := c.nodes[2].storage.file.Nonce, c.nodes[2].storage.file.InitialNonces
	for i := range c.nodes {
		c.stop(i)
	}
	c.undoBootstrap(2, nonce)
	// In this folder the bootstrap has written its term, but not the first entry.
	file, err := openMemberFile(c.folder(2))
	if err != nil {
		t.Fatal(err)
	}
	if err := file.edit(func(f *memberFile) {
		f.InitialNonces, f.ClusterID = initialMembers, clusterIDFromNonces(initialMembers)
	}); err != nil {
		t.Fatal(err)
	}
	log := openLogIn(t, c.folder(2))
	_, err = log.LoadOrStoreOwner(nonce)
	if err := errors.Join(err, log.SetUint64(logstore.KeyCurrentTerm, 1), log.Close()); err != nil {
		t.Fatal(err)
	}
	c.configure = func(_ int, cfg *Config) {
		cfg.InitialClusterState = state
		if state == ClusterExisting {
			cfg.InitialCluster = nil
		}
	}
	c.start(2)
	c.start(0) // b stays away
	_, leader = c.leader()
	mustPut(t, leader, "after")
	eventually(t, "the half bootstrapped member follows", func() bool { return get(c.nodes[2].View(), "after") == "v" })
	eventually(t, "the member waits for nothing", func() bool { return c.nodes[2].Status().Waiting == "" })
}
