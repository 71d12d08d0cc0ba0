package main

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/internal/devtools/kitfolders"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/ports"
	"github.com/metasrv/metasrv/internal/proc"
)

// A cluster starts from the data folders of a release, with all replicas and rows.
// testdata/record.sh says how the folders were made.
func TestPebbleFoldersOfARelease(t *testing.T) {
	suite.E2E(t)
	for _, commit := range []string{"1e2c449e"} {
		t.Run(commit, func(t *testing.T) {
			name := "testdata/" + commit
			dir := kitfolders.Unpack(t, name+".zip")
			member := startMember(t, dir)
			reports := ""
			for id := range metasrv.NodeID(3) {
				reports += startDatanode(t, member, dir, id+1)
			}
			kitfolders.CheckText(t, name+".txt", reports)

			db, err := replicated.NewClient(member)
			must(t, err)
			defer db.Close()
			var rows strings.Builder
			for row, err := range db.Scan(t.Context(), "t", "", "") {
				must(t, err)
				fmt.Fprintf(&rows, "%s\t%s\n", row.Key, row.Value)
			}
			kitfolders.CheckText(t, name+".rows", rows.String())
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startMember runs metasrv as a process, so that this module doesn't need the server's libraries.
func startMember(t *testing.T, dir string) client.Config {
	bin, err := suite.Programs("metasrv")
	must(t, err)
	addrs, err := ports.ReserveAddrs(2)
	must(t, err)
	cmd := exec.Command(filepath.Join(bin, "metasrv"), "dev", "--data-dir", filepath.Join(dir, "member"), "--grpc-addr", addrs[0], "--http-addr", addrs[1])
	member, err := proc.Start(cmd, proc.Config{Dir: dir, Name: "metasrv"})
	must(t, err)
	t.Cleanup(member.Kill)
	return client.Config{Endpoints: addrs[:1], DialOptions: []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}}
}

// startDatanode runs a datanode until the test ends, and returns its first report.
func startDatanode(t *testing.T, member client.Config, dir string, id metasrv.NodeID) (report string) {
	addrs, err := ports.ReserveAddrs(1)
	must(t, err)
	var cfg replicated.Config
	cfg.ID = id
	cfg.Addr = addrs[0]
	cfg.Dir = filepath.Join(dir, fmt.Sprintf("node%d", id))
	cfg.Metasrv = member
	return kitfolders.StartDatanode(t, cfg, func(ctx context.Context, cfg replicated.Config) error {
		return replicated.RunEngine(ctx, cfg, openEngine)
	})
}
