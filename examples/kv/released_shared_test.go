package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/devtools/kitfolders"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/server"
)

// releasedStore describes the files that testdata/record-shared.sh has made with one release.
type releasedStore struct {
	// name is the path of the files, without their extensions.
	name      string
	clusterID uint64
	// The id for key43 is in the checkpoint of its region, and the id for key29 is in a log.
	writeIDs map[string]string
}

var releasedStores = []releasedStore{
	{"testdata/shared-1e2c449e", 14456535560110940269, map[string]string{"key43": "PPJW2ZDI7W5JPCAN7G3KSLIH5V", "key29": "HUDX3LIZUP6BZA5K7ZBHTCSCQI"}},
}

// New datanodes serve all keys and write ids in the shared store of a release.
func TestSharedStoreOfARelease(t *testing.T) {
	for _, release := range releasedStores {
		dir := kitfolders.Unpack(t, release.name+".zip")
		synctest.Test(t, func(t *testing.T) {
			host := new(memnet.Net).Host(memberAddr)
			startMember(t, host, dir)
			startSharedDatanodes(t, host, dir)
			release.checkRows(t, host)
		})
	}
}

// Without the member's folder, the definitions and tombstones in the store bring the tables back.
func TestRebuildFromTheSharedStoreOfARelease(t *testing.T) {
	for _, release := range releasedStores {
		dir := kitfolders.Unpack(t, release.name+".zip")
		synctest.Test(t, func(t *testing.T) {
			host := new(memnet.Net).Host(memberAddr)
			cfg := memberConfig(t, host, t.TempDir())
			_, err := server.Rebuild(&cfg, release.clusterID)
			must(t, err)
			membertest.Start(t, cfg)
			startSharedDatanodes(t, host, dir)
			time.Sleep(time.Minute) // metasrv reads the tables from the datanodes
			release.checkRows(t, host)
		})
	}
}

// unmovedStore has the location at which it was recorded, so datanodes don't refuse it as a copy.
type unmovedStore struct {
	shared.Store
	location string
}

func (s unmovedStore) Location() string { return s.location }

func startSharedDatanodes(t *testing.T, host *memnet.Host, dir string) {
	folder, err := shared.OpenFolder(filepath.Join(dir, "store"))
	must(t, err)
	location := strings.TrimSpace(read(t, filepath.Join(dir, "store", "store-location")))
	for id := range metasrv.NodeID(2) {
		kitfolders.StartDatanode(t, datanodeConfig(t, host, id+1), func(ctx context.Context, cfg replicated.Config) error {
			return replicated.RunShared(ctx, cfg, unmovedStore{folder, location}, newStore)
		})
	}
}

func (r releasedStore) checkRows(t *testing.T, host *memnet.Host) {
	db := connect(t, host)
	for key, id := range r.writeIDs {
		retryWrite(t, host, db, key, id)
	}
	var rows strings.Builder
	for i := range 600 {
		value, err := db.Read(t.Context(), "t", fmt.Sprint("key", i), nil)
		must(t, err)
		fmt.Fprintf(&rows, "key%d %.8x\n", i, sha256.Sum256(value))
	}
	kitfolders.CheckText(t, r.name+".rows", rows.String())

	resp, err := db.Metasrv().Catalog().ListTables(t.Context(), &metasrvpb.ListTablesRequest{})
	must(t, err)
	if len(resp.GetTables()) != 1 {
		t.Errorf("got the tables %v, want only t", resp.GetTables())
	}
}
