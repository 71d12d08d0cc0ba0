package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"
	"time"
)

const (
	// kitCommand is the argument that measures databases on package replicated.
	kitCommand = "kit"
	// kitRegions and kitClients apply to the rows that don't vary them.
	kitRegions, kitClients = 8, 64
)

// kitComparison is one run of make bench-kit.
type kitComparison struct {
	comparison
	program, kv   string
	etcdEndpoints string
	manyRegions   uint
	wideRegions   uint
	largeMB       uint64

	dragonmap, dragonboatFlags string
}

func runKitComparison(ctx context.Context, args []string, out io.Writer) error {
	c := &kitComparison{comparison: comparison{out: out}}
	f := flag.NewFlagSet(kitCommand, flag.ContinueOnError)
	f.StringVar(&c.metasrv, "metasrv", "metasrv", "the server")
	f.StringVar(&c.etcd, "etcd", "etcd", "the server to compare with")
	f.StringVar(&c.program, "program", "pebble", "the datanode, with the command line of examples/kv")
	f.StringVar(&c.kv, "kv", "kv", "the datanode of the measurement dragonboat, and a second one for cost; empty: none")
	f.StringVar(&c.dragonmap, "dragonmap", "dragonmap", "the node of the map on dragonboat")
	f.StringVar(&c.dragonboatFlags, "dragonboat-flags", "", "its flags; commas separate settings to compare, such as '-workers=1,-tan -workers=8'")
	f.StringVar(&c.only, "only", "", "measurements, separated by commas: put, dragonboat, regions, cost, large, wide, limits; empty: all")
	f.DurationVar(&c.duration, "duration", 10*time.Second, "time of a measurement")
	f.DurationVar(&c.warmup, "warmup", 2*time.Second, "load before it")
	f.IntVar(&c.rounds, "rounds", 3, "how often each store is measured, in turn")
	f.StringVar(&c.clients, "clients", "1,64,256", "clients of the measurements put and dragonboat")
	f.StringVar(&c.etcdEndpoints, "etcd-endpoints", "all,leader", "the members that etcd's clients call: all, leader, or both with a comma")
	f.Uint64Var(&c.keys, "keys", 200_000, "different keys")
	f.IntVar(&c.valueSize, "value-size", 100, "bytes of a value")
	f.UintVar(&c.manyRegions, "regions", 1000, "regions of the measurement regions")
	f.UintVar(&c.wideRegions, "wide-regions", 512, "regions of the measurement wide")
	f.Uint64Var(&c.largeMB, "large-mb", 2000, "megabytes in the region of the measurement large")
	if err := f.Parse(args); err != nil {
		return err
	}
	if c.duration <= 0 || c.rounds < 1 || c.keys < 1 || c.valueSize < 1 || c.manyRegions < 1 || c.wideRegions < 1 || c.largeMB < 1 {
		return errors.New("-duration, -rounds, -keys, -value-size, -regions, -wide-regions and -large-mb must be positive")
	}
	return c.run(ctx, []measurement{
		{"put", c.compareWithEtcd}, {"dragonboat", c.compareWithDragonboat}, {"regions", c.compareRegions}, {"cost", c.measureCost},
		{"large", c.measureLargeRegion}, {"wide", c.measureWideTable}, {"limits", c.measureLimits},
	})
}

func (c *kitComparison) compareWithEtcd(ctx context.Context) error {
	stores := []putStore{c.kitStore(c.program, kitRegions)}
	for endpoints := range strings.SplitSeq(c.etcdEndpoints, ",") {
		if endpoints != "all" && endpoints != "leader" {
			return fmt.Errorf("-etcd-endpoints: %q is neither all nor leader", endpoints)
		}
		stores = append(stores, c.etcdStore(endpoints))
	}
	for _, clients := range c.clientCounts {
		title, target := fmt.Sprintf("put clients=%d", clients), 1.5
		if clients == 1 {
			target = 1
		}
		all, err := c.measureInTurn(ctx, clients, stores...)
		if err != nil {
			return err
		}
		for _, etcd := range all[1:] {
			c.printf("%s", ratioLine(title, all[0], etcd, target))
		}
	}
	return nil
}

func (c *kitComparison) compareRegions(ctx context.Context) error {
	all, err := c.measureInTurn(ctx, kitClients, c.kitStore(c.program, uint32(c.manyRegions)), c.kitStore(c.program, kitRegions))
	if err != nil {
		return err
	}
	c.printf("%s", ratioLine(fmt.Sprintf("regions clients=%d", kitClients), all[0], all[1], 0.7))
	return nil
}

func (c *kitComparison) measureCost(ctx context.Context) error {
	stores := []putStore{c.kitStore(c.program, kitRegions)}
	if c.kv != "" {
		stores = append(stores, c.kitStore(c.kv, kitRegions))
	}
	all, err := c.measureInTurn(ctx, kitClients, stores...)
	for _, s := range all {
		c.printf("%s", costLine(fmt.Sprintf("cost clients=%d", kitClients), s, 4))
	}
	return err
}
