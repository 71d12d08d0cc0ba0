package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/zones"
)

// zonesCommand is the argument that measures latencies between three zones.
const zonesCommand = "zones"

// zonesRow is a row of the table of make bench-zones.
type zonesRow struct {
	name, title string
	measure     func(context.Context, *zonesCluster) (latency, error)
	// needsTable is true if the row uses the kit's table.
	needsTable bool
}

// zonesRows returns all rows. The last one disturbs its cluster.
func zonesRows() []zonesRow {
	put := func(c *storeClient) requestFunc { return c.put }
	get := func(c *storeClient) requestFunc { return c.get }
	route := func(c *storeClient) requestFunc { return c.route }
	write := func(c *storeClient) requestFunc { return c.write }
	row := func(name, title string, l zonesLoad) zonesRow {
		return zonesRow{name: name, title: title, measure: l.measure, needsTable: l.place == nearRegionLeader || name == "route"}
	}
	return []zonesRow{
		row("put-1", "put, 1 client", zonesLoad{request: put, clients: 1}),
		row("put-8", "put, 8 independent clients", zonesLoad{request: put, clients: 8, pauses: true}),
		row("read-1", "read at the leader, 1 client", zonesLoad{request: get, clients: 1}),
		row("route", "route at the leader, 1 client", zonesLoad{request: route, clients: 1}),
		row("read-64", "read at the leader, 64 clients", zonesLoad{request: get, clients: 64}),
		row("follower-1", "read at a follower, 1 client", zonesLoad{request: get, clients: 1, place: nearFollower}),
		row("follower-8", "read at a follower, 8 independent clients", zonesLoad{request: get, clients: 8, pauses: true, place: nearFollower}),
		row("kit-8", "write on the kit, 8 independent clients", zonesLoad{request: write, clients: 8, pauses: true, place: nearRegionLeader}),
		row("kit-64", "write on the kit, 64 clients", zonesLoad{request: write, clients: 64, place: nearRegionLeader}),
		row("after-put", "read at a follower after a put", zonesLoad{request: get, clients: 1, place: nearFollower, putsFirst: true}),
		{name: "vanish", title: "the leader vanishes, until the next put", measure: measureVanishing},
	}
}

// latency is a cell of the table. The zero value means that the store lacks the request.
type latency struct {
	median time.Duration
	// disturbed is true if a request failed or the leader changed during the measurement.
	disturbed bool
}

func (l latency) format(roundTrip time.Duration) string {
	if l.median == 0 {
		return ""
	}
	text := fmt.Sprintf("%.2f (%.1f ms)", float64(l.median)/float64(roundTrip), l.median.Seconds()*1000)
	if l.disturbed {
		text += " disturbed"
	}
	return text
}

// zonesComparison is one run of make bench-zones.
type zonesComparison struct {
	bin, etcd  string
	duration   time.Duration
	rounds     int
	roundTrips []time.Duration
	rows       []zonesRow
}

// runZonesComparison prints each result to progress, and at the end the table to out.
func runZonesComparison(ctx context.Context, args []string, out, progress io.Writer) error {
	var c zonesComparison
	if err := c.parseFlags(args); err != nil {
		return err
	}
	table := [][]string{{"median in round trips"}}
	for _, row := range c.rows {
		table = append(table, []string{row.title})
	}
	dataDir := cmp.Or(zones.MemoryDir(), os.TempDir())
	fmt.Fprintf(out, "# %s, %d CPUs, %s, data in %s\n", time.Now().UTC().Format(time.RFC3339), runtime.NumCPU(), loadAverage(), dataDir)
	metasrv := metasrvDriver{label: "metasrv", bin: filepath.Join(c.bin, "metasrv"), serverOptions: []string{"--insecure"}}
	for _, roundTrip := range c.roundTrips {
		for _, store := range []storeDriver{metasrv, etcdDriver{bin: c.etcd}} {
			column, err := c.measureColumn(ctx, store, roundTrip, progress)
			if err != nil {
				return fmt.Errorf("%s at %s: %w", store.name(), roundTrip, err)
			}
			for i, cell := range column {
				table[i] = append(table[i], cell)
			}
		}
	}
	return printMarkdown(out, table)
}

func (c *zonesComparison) parseFlags(args []string) error {
	var names []string
	for _, row := range zonesRows() {
		names = append(names, row.name)
	}
	f := flag.NewFlagSet(zonesCommand, flag.ContinueOnError)
	f.StringVar(&c.bin, "bin", "bin", "the folder with metasrv and kv")
	f.StringVar(&c.etcd, "etcd", "etcd", "the server to compare with")
	f.DurationVar(&c.duration, "duration", 2*time.Second, "time of a measurement")
	f.IntVar(&c.rounds, "rounds", 5, "how often the leader vanishes")
	roundTrips := f.String("round-trips", "2ms,30ms,80ms", "round trips between the zones, separated by commas")
	only := f.String("only", "", "rows, separated by commas: "+strings.Join(names, ", ")+"; empty: all")
	if err := f.Parse(args); err != nil {
		return err
	}
	if c.duration <= 0 || c.rounds < 1 {
		return errors.New("-duration and -rounds must be positive")
	}
	for text := range strings.SplitSeq(*roundTrips, ",") {
		roundTrip, err := time.ParseDuration(text)
		if err != nil || roundTrip <= 0 {
			return fmt.Errorf("-round-trips: %q is no positive duration, such as 30ms", text)
		}
		c.roundTrips = append(c.roundTrips, roundTrip)
	}
	selected := names
	if *only != "" {
		selected = strings.Split(*only, ",")
	}
	for _, name := range selected {
		if !slices.Contains(names, name) {
			return fmt.Errorf("-only: there is no row %q; there are %s", name, strings.Join(names, ", "))
		}
	}
	c.rows = slices.DeleteFunc(zonesRows(), func(row zonesRow) bool { return !slices.Contains(selected, row.name) })
	return nil
}

// measureColumn measures all rows on a new cluster, and returns the heading and the cells.
func (c *zonesComparison) measureColumn(ctx context.Context, store storeDriver, roundTrip time.Duration, progress io.Writer) ([]string, error) {
	z := &zonesCluster{zonesComparison: c, roundTrip: roundTrip}
	defer z.close()
	if err := z.start(ctx, store); err != nil {
		return nil, err
	}
	column := []string{fmt.Sprintf("%s, %s", store.name(), roundTrip)}
	for _, row := range c.rows {
		result, err := row.measure(ctx, z)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", row.name, err)
		}
		column = append(column, result.format(roundTrip))
		fmt.Fprintf(progress, "%s: %s %s\n", column[0], row.name, result.format(roundTrip))
	}
	fmt.Fprintf(progress, "%s: the machine has delayed a packet by up to %s\n", column[0], z.network.Lateness().Round(time.Millisecond))
	return column, nil
}

// printMarkdown prints an aligned table. Its first row has the headings.
func printMarkdown(out io.Writer, table [][]string) error {
	w := tabwriter.NewWriter(out, 0, 0, 1, ' ', 0)
	rule := slices.Repeat([]string{"---"}, len(table[0]))
	for _, cells := range slices.Insert(table, 1, rule) {
		fmt.Fprintf(w, "| %s\t|\n", strings.Join(cells, "\t| "))
	}
	return w.Flush()
}
