package main

import (
	"log/slog"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/clienttest"
	"github.com/metasrv/metasrv/server"
)

// startRealMember starts a real member with one datanode, for the rest of a transcript.
func (s *scriptEnv) startRealMember(ts *testscript.TestScript, _ bool, _ []string) {
	cfg := server.Default()
	cfg.NodeID, cfg.DataDir = "m1", ts.MkAbs("data")
	cfg.GRPCAddr, cfg.RaftAddr, cfg.HTTPAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	cfg.Logger, cfg.MinFreeDisk = slog.New(slog.DiscardHandler), 0
	cfg.SuspectAfter, cfg.DownAfter = time.Minute, 2*time.Minute
	member, err := server.Start(cfg)
	ts.Check(err)
	ts.Defer(func() { _ = member.Close() })
	ts.Check(member.WaitReady(s.t.Context()))
	c, err := client.New(client.Config{Endpoints: []string{member.GRPCAddr()}})
	ts.Check(err)
	ts.Defer(func() { c.Close() })
	node := clienttest.StartDatanode(s.t, c, 1)
	ts.Defer(node.Stop)
	ts.Setenv("METACTL_ENDPOINTS", member.GRPCAddr())
	s.createTable = func(name string) error {
		_, err := clienttest.CreateTable(s.t.Context(), c, map[uint64]*clienttest.Datanode{1: node}, clienttest.HashTable(name, 2, 1))
		return err
	}
}

// create creates a table on the member of startRealMember.
func (s *scriptEnv) create(ts *testscript.TestScript, _ bool, args []string) {
	ts.Check(s.createTable(args[0]))
}
