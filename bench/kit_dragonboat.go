package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/metasrv/metasrv/bench/internal/dragonmap"
	"github.com/metasrv/metasrv/internal/ports"
	"github.com/metasrv/metasrv/internal/proc"
)

// dragonboatTarget is the goal for the rate of examples/kv, as a multiple of dragonboat's.
const dragonboatTarget = 1.3

// compareWithDragonboat prints a line for each number of clients and each setting of dragonboat.
func (c *kitComparison) compareWithDragonboat(ctx context.Context) error {
	stores := []putStore{c.kitStore(c.kv, dragonmap.Shards)}
	for flags := range strings.SplitSeq(c.dragonboatFlags, ",") {
		stores = append(stores, c.dragonboatStore(strings.Fields(flags)))
	}
	for _, clients := range c.clientCounts {
		all, err := c.measureInTurn(ctx, clients, stores...)
		if err != nil {
			return err
		}
		for _, dragonboat := range all[1:] {
			c.printf("%s", ratioLine(fmt.Sprintf("dragonboat clients=%d", clients), all[0], dragonboat, dragonboatTarget))
		}
	}
	return nil
}

func (c *kitComparison) dragonboatStore(flags []string) putStore {
	name := "dragonboat" + strings.ReplaceAll(strings.Join(flags, ""), "=", "")
	return putStore{name, func(ctx context.Context, use func(putCluster) error) error {
		dir, err := os.MkdirTemp(c.dir, "dragonboat-")
		if err != nil {
			return err
		}
		defer func() { _ = os.RemoveAll(dir) }()
		addrs, err := ports.ReserveAddrs(2 * clusterSize)
		if err != nil {
			return err
		}
		peers := strings.Join(addrs[clusterSize:], ",")
		cl := dragonboatCluster{addrs: addrs[:clusterSize]}
		defer cl.close()
		for i, addr := range cl.addrs {
			id := fmt.Sprint(i + 1)
			cmd := exec.Command(c.dragonmap, append([]string{"-id", id, "-addr", addr, "-peers", peers, "-dir", filepath.Join(dir, id)}, flags...)...)
			node, err := proc.Start(cmd, proc.Config{Dir: dir, Name: "node-" + id})
			if err != nil {
				return err
			}
			cl.nodes = append(cl.nodes, node)
		}
		return cl.use(ctx, use)
	}}
}

// dragonboatCluster is the running nodes of package dragonmap.
type dragonboatCluster struct {
	addrs []string
	nodes []*proc.Process
}

// use calls f once the leaders are in place. It fails if a leader has moved afterwards, because its
// writes have then taken a further hop.
func (d *dragonboatCluster) use(ctx context.Context, f func(putCluster) error) error {
	if err := retry(ctx, d.nodes, d.placeLeaders); err != nil {
		return err
	}
	cl := putCluster{connect: func() (putFunc, io.Closer, error) {
		db, err := dragonmap.Dial(d.addrs)
		return db.Put, db, err
	}}
	for _, node := range d.nodes {
		cl.pids = append(cl.pids, node.PID())
	}
	return errors.Join(f(cl), d.placeLeaders(ctx))
}

func (d *dragonboatCluster) placeLeaders(context.Context) error {
	db, err := dragonmap.Dial(d.addrs)
	if err != nil {
		return err
	}
	return errors.Join(db.PlaceLeaders(), db.Close())
}

func (d *dragonboatCluster) close() {
	for _, node := range d.nodes {
		node.Kill()
	}
}
