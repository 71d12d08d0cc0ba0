package benchcmd

import (
	"fmt"
	"math"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/internal/bench"
)

func addKeepFlag(o *bench.Options, f *pflag.FlagSet) {
	f.BoolVar(&o.Keep, "keep", false, "keep the written data in the cluster")
}

func addReadFlags(o *bench.Options, f *pflag.FlagSet) {
	f.StringVar(&o.ReadLevel, "read-level", bench.ReadLevelLinearizable, "`LEVEL` read level: linearizable or stale")
	f.StringVar(&o.Members, "members", bench.MembersLeader, "`WHICH` members that get the requests: leader, followers or all")
}

func addNodeFlags(count *int, firstID *uint64, f *pflag.FlagSet) {
	f.IntVar(count, "nodes", 0, "`N` datanodes to simulate (required)")
	f.Uint64Var(firstID, "first-node-id", bench.MinNodeID, "`ID` first simulated datanode; it can only be raised")
}

func addPrefixFlag(k *bench.KeySpace, f *pflag.FlagSet) {
	f.StringVar(&k.Prefix, "prefix", "metactl-bench/", "`TEXT` beginning of all keys")
}

func addValueSizeFlag(k *bench.KeySpace, f *pflag.FlagSet) {
	f.IntVar(&k.ValueSize, "value-size", 256, "`BYTES` size of a value")
}

func addKeyFlags(k *bench.KeySpace, f *pflag.FlagSet) {
	addPrefixFlag(k, f)
	f.Uint64Var(&k.Keys, "keys", 200_000, "`N` different keys")
	addValueSizeFlag(k, f)
}

func benchPutCommand(env *ctl.Env) *cobra.Command {
	cmd := benchWriteCommand(env, "put", "Measure Store.Put: write random keys",
		"Measures Store.Put: writes random keys.", &bench.WriteBenchmark{})
	cmd.Example = "  metactl bench put --clients 64 --duration 30s"
	return cmd
}

func benchTxnCommand(env *ctl.Env) *cobra.Command {
	cmd := benchWriteCommand(env, "txn", "Measure Store.Txn: compare, read and write random keys",
		"Measures Store.Txn: each transaction writes a random key. If the key exists, the transaction also reads it.", &bench.WriteBenchmark{Txn: true})
	cmd.Example = "  metactl bench txn --clients 64"
	return cmd
}

func benchWriteCommand(env *ctl.Env, use, short, long string, w *bench.WriteBenchmark) *cobra.Command {
	return newBenchCommand(env, use, short, long, w, func(o *bench.Options, f *pflag.FlagSet) {
		addKeyFlags(&w.KeySpace, f)
		f.BoolVar(&w.Sequential, "sequential", false, "write the keys in order; if --count equals --keys, each is written once")
		addKeepFlag(o, f)
	})
}

func benchRangeCommand(env *ctl.Env) *cobra.Command {
	r := &bench.RangeBenchmark{}
	cmd := newBenchCommand(env, "range", "Measure Store.Range: read random keys",
		"Measures Store.Range: writes all keys, and then reads random ones, one with each request.",
		r, func(o *bench.Options, f *pflag.FlagSet) {
			addReadFlags(o, f)
			addKeyFlags(&r.KeySpace, f)
			f.BoolVar(&r.Fill, "fill", true, "write the keys first; --fill=false reads keys that an earlier put --keep has left")
			addKeepFlag(o, f)
		})
	cmd.Example = "  metactl bench range --read-level stale -o json"
	return cmd
}

func benchWatchCommand(env *ctl.Env) *cobra.Command {
	w := &bench.WatchBenchmark{}
	cmd := newBenchCommand(env, "watch", "Measure Store.Watch: how soon a change is seen",
		"Measures Store.Watch: each client writes its own key, and waits until a watch of all keys has seen the change. The\n"+
			"latency begins when the write is sent. Every watch gets every change.",
		w, func(o *bench.Options, f *pflag.FlagSet) {
			f.IntVar(&w.Watches, "watches", 10, "`N` watches of all keys")
			addPrefixFlag(&w.KeySpace, f)
			addValueSizeFlag(&w.KeySpace, f)
			addKeepFlag(o, f)
		})
	cmd.Example = "  metactl bench watch"
	return cmd
}

func benchRouteCommand(env *ctl.Env) *cobra.Command {
	r := &bench.RouteBenchmark{}
	cmd := newBenchCommand(env, "route", "Measure Router.Route: look up where tables are",
		"Measures Router.Route: looks up the routes of random tables in a schema. It writes nothing. To create tables for it, run:\n"+
			"metactl bench create-table --nodes 3 --keep",
		r, func(o *bench.Options, f *pflag.FlagSet) {
			addReadFlags(o, f)
			f.StringVar(&r.Name, "schema", bench.SchemaName, "`NAME` schema of the tables")
			f.IntVar(&r.TablesPerCall, "tables-per-call", 1, "`N` tables in one request")
		})
	cmd.PreRunE = func(*cobra.Command, []string) (err error) {
		r.Catalog, r.Schema, err = parse.SchemaName(r.Name)
		return err
	}
	cmd.Example = "  metactl bench route"
	return cmd
}

func benchTableCommand(env *ctl.Env) *cobra.Command {
	t := &bench.CreateTableBenchmark{}
	cmd := newBenchCommand(env, "create-table", "Measure the creation of tables",
		"Measures the creation of tables: Router.Create reserves the regions, and Catalog.CommitTable makes the table visible.\n"+
			"The command simulates datanodes, which store no rows. So it refuses a cluster with real datanodes.",
		t, func(o *bench.Options, f *pflag.FlagSet) {
			addNodeFlags(&t.Nodes, &t.FirstNodeID, f)
			f.Uint32Var(&t.Regions, "regions", 10, "`N` regions of a table")
			f.Uint32Var(&t.Replicas, "replicas", 2, "`N` replicas of a region")
			addKeepFlag(o, f)
		})
	cmd.Example = "  metactl bench create-table --nodes 3 --count 1000"
	return cmd
}

// heartbeatSetupClients is the default --clients of the heartbeat benchmark, where clients only
// create the tables. It is high enough for creations to share log entries, and low enough for
// large tables to be created within --timeout.
const heartbeatSetupClients = "32"

func benchHeartbeatCommand(env *ctl.Env) *cobra.Command {
	h := &bench.HeartbeatBenchmark{ChangedPercent: 5}
	cmd := newBenchCommand(env, "heartbeat", "Measure heartbeats: leases of many regions on many nodes",
		"Measures heartbeats. Simulated datanodes report their replicas, and keep the leases of the regions that they lead.\n"+
			"Each uses the client library over its own connection, as real datanodes do. So the command refuses a cluster with\n"+
			"real datanodes.\n\n"+
			"The latency is the time from a heartbeat to its response. A lease counts as lost if it ends before the next one is\n"+
			"granted. The /metrics of the members tell their processor time and memory, changes of the metasrv leader, and nodes\n"+
			"that were found to have failed. The processor time and the delay of the simulated nodes show how much of the\n"+
			"latency is their own. A line is the report of one replica in a heartbeat; unchanged replicas need none.\n\n"+
			"--clients and --conns apply to the creation of the tables.",
		h, func(o *bench.Options, f *pflag.FlagSet) {
			addNodeFlags(&h.Nodes, &h.FirstNodeID, f)
			f.Uint32Var(&h.ReplicasPerNode, "regions", 1000, "`N` replicas on each node, of different regions; rounded up to whole tables")
			f.Uint32Var(&h.Replicas, "replicas", 1, "`N` replicas of a region, each on another node")
			f.Uint32Var(&h.RegionsPerTable, "regions-per-table", 10, "`N` regions of a table")
			f.DurationVar(&h.Interval, "interval", 0, "`TIME` time between two heartbeats; 0: as metasrv asks")
			f.UintVar(&h.Restarts, "restarts", 0, "`N` times that all nodes restart at once, after the measurement")
			f.Var((*percentFlag)(&h.ChangedPercent), "changed", "`PERCENT` share of a node's replicas that is written between two heartbeats; rounded up")
			addKeepFlag(o, f)
			f.Lookup("count").Hidden, f.Lookup("rate").Hidden = true, true // refused with advice
			clients := f.Lookup("clients")
			clients.DefValue = heartbeatSetupClients
			_ = clients.Value.Set(heartbeatSetupClients) // can't fail for this constant
		})
	cmd.Example = "  metactl bench heartbeat --nodes 10"
	return cmd
}

// percentFlag is a flag value for a percentage, written as 5 or 5%.
type percentFlag float64

func (p *percentFlag) String() string { return fmt.Sprintf("%g%%", float64(*p)) }

// Type returns the name of the flag's type.
func (*percentFlag) Type() string { return "percent" }

// Set parses a percentage from 0 to 100.
func (p *percentFlag) Set(s string) error {
	var v float64
	if _, err := fmt.Sscanf(s, "%g", &v); err != nil || math.IsNaN(v) || v < 0 || v > 100 {
		return fmt.Errorf("%q is not a percentage from 0 to 100, such as 5%%", s)
	}
	*p = percentFlag(v)
	return nil
}
