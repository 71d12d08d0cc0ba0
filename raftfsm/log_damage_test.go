package raftfsm

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// If the disk returns a record with other content than was written, the record is never executed or
// sent. The member stops.
func TestDamagedRecordEndsTheMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		at, leader := c.leader()
		third, lagging := (at+1)%3, (at+2)%3
		c.stop(lagging)
		for i := range 40 {
			mustPut(t, leader, key(i))
		}
		c.stop(at) // the entries in its memory are correct
		db := rawLog(t, c.folder(at))
		var entry raft.Log
		if err := db.GetLog(20, &entry); err != nil {
			t.Fatal(err)
		}
		entry.Data = bytes.Clone(entry.Data)
		entry.Data[len(entry.Data)/2] ^= 1
		if err := errors.Join(db.StoreLog(&entry), db.Close()); err != nil {
			t.Fatal(err)
		}
		bad := c.start(at)
		eventually(t, "the member with the damaged record leads", func() bool {
			_ = c.nodes[third].group.raft.LeadershipTransferToServer(raft.ServerID(bad.cfg.MemberID), raft.ServerAddress(bad.cfg.RaftAddr)).Error()
			_, leads := bad.Leadership()
			return leads
		})
		c.start(lagging) // it needs the entry
		eventually(t, "the damage is found", func() bool { return bad.Err() != nil })
		if err := bad.Err(); !errors.Is(err, disk.ErrDamaged) || !strings.Contains(err.Error(), "entry 20 has the checksum") {
			t.Errorf("the member ended with %v", err)
		}
		_ = bad.Close(context.Background())
		c.nodes[at] = nil
		c.leader()
		eventually(t, "the other members have everything", func() bool {
			return get(c.nodes[third].View(), key(39)) == "v" && get(c.nodes[lagging].View(), key(39)) == "v"
		})
	})
}

// If the log has a wrong or missing record after the checkpoint, the start is refused with an
// error, not with a panic.
func TestDamagedLogIsRefusedAtTheStart(t *testing.T) {
	for name, change := range map[string]func(db logstore.DB) error{
		"entry 20 has the checksum": func(db logstore.DB) error {
			var entry raft.Log
			err := db.GetLog(20, &entry)
			entry.Data = append(bytes.Clone(entry.Data), 0)
			return errors.Join(err, db.StoreLog(&entry))
		},
		"entry 21 is missing": func(db logstore.DB) error { return db.DeleteRange(21, 21) },
		"has no checksum": func(db logstore.DB) error {
			var entry raft.Log
			err := db.GetLog(22, &entry)
			entry.Extensions = nil
			return errors.Join(err, db.StoreLog(&entry))
		},
		"the checksum of CurrentTerm": func(db logstore.DB) error { return db.Set([]byte("CurrentTerm"), make([]byte, 12)) },
		"the checksum of LastVoteTerm": func(db logstore.DB) error {
			return db.Set([]byte("LastVoteTerm"), checkedNumber("CurrentTerm", 1))
		},
		"but the member has only reached term 0": func(db logstore.DB) error { return db.Set([]byte("CurrentTerm"), checkedNumber("CurrentTerm", 0)) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 1, func(c *cluster) { c.timing.Flush = time.Hour })
				_, n := c.leader()
				for i := range 40 {
					mustPut(t, n, key(i))
				}
				n.life.fail(errors.New("ended without a last flush"))
				_ = n.Close(context.Background())
				c.nodes[0] = nil
				db := rawLog(t, c.folder(0))
				if err := errors.Join(change(db), db.Close()); err != nil {
					t.Fatal(err)
				}
				n, err := Open(c.config(0))
				if err == nil {
					c.nodes[0] = n
				}
				if !errors.Is(err, disk.ErrDamaged) || !strings.Contains(err.Error(), name) || !strings.Contains(err.Error(), "raft.db") {
					t.Errorf("opened with %v; want that %s", err, name)
				}
			})
		})
	}
}

// rawLog opens the bbolt log of a stopped member without the checks of the member.
func rawLog(t *testing.T, dir string) *raftboltdb.BoltStore {
	t.Helper()
	db, err := raftboltdb.New(raftboltdb.Options{Path: filepath.Join(dir, "raft.db")})
	if err != nil {
		t.Fatal(err)
	}
	return db
}

// checkedNumber returns a value of raft in the format of the log: with a CRC32C of key and value.
func checkedNumber(key string, number uint64) []byte {
	value := binary.BigEndian.AppendUint64(nil, number)
	sum := crc32.Checksum(append([]byte(key), value...), crc32.MakeTable(crc32.Castagnoli))
	return binary.BigEndian.AppendUint32(value, sum)
}
