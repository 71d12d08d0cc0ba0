package main

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// sampleRate is the mean number of sample statements per second. Three datanodes suffice for it.
const sampleRate = 40

// dropRetention is how long a dropped table can be undropped.
const dropRetention = 24 * time.Hour

// runUntilInterrupted keeps the cluster running and writes the machine's metrics until ctx is done.
func (d *demo) runUntilInterrupted(ctx context.Context) error {
	var background sync.WaitGroup
	defer background.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	w, err := d.newWriter(time.Second)
	if err != nil {
		return err
	}
	retain := &metasrvpb.ConfigureRequest_DropRetentionMs{DropRetentionMs: uint64(dropRetention.Milliseconds())}
	if _, err := d.client.Cluster().Configure(ctx, &metasrvpb.ConfigureRequest{Change: retain}); err != nil {
		return fmt.Errorf("set drop-retention: %w", err)
	}
	if err := local.CreateSampleTables(ctx, d.db); err != nil {
		return err
	}
	if !d.withLoad { // peakLoad is sized for a cluster without other load
		background.Go(func() { local.RunSampleLoad(ctx, d.db, sampleRate) })
	}
	background.Go(func() {
		if err := d.moveSampleRegion(ctx); err != nil && ctx.Err() == nil {
			d.out.Print("the sample move was refused: %v", err)
		}
	})
	failed := make(chan error, 1)
	go func() {
		_, err := w.run(ctx)
		failed <- err
	}()
	d.out.PrintRaw(d.usageHints())
	background.Go(func() { d.watchScaling(ctx, &fleetTracker{}) })
	if d.withLoad {
		background.Go(func() {
			loading, end := context.WithTimeout(ctx, loadDuration)
			defer end()
			if _, err := d.generateLoad(loading); err != nil && ctx.Err() == nil {
				d.out.Print("%v", err)
			}
		})
	}
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for {
		select {
		case err := <-failed:
			return err
		case <-ticker.C:
			for _, m := range d.cluster.Members {
				if m.Process != nil && m.Exited() && ctx.Err() == nil { // users stop members to watch a failover
					d.out.Print("member %s has ended; its log is %s", m.ID, m.Log)
					m.Process = nil
				}
			}
			if err := d.cluster.CheckRunning(); err != nil && ctx.Err() == nil {
				d.out.Print("%v", err)
				return err
			}
		}
	}
}

// moveSampleRegion starts a procedure, so that the console's timeline has an entry from the start.
func (d *demo) moveSampleRegion(ctx context.Context) error {
	if err := pause(ctx, loadWindow); err != nil {
		return err
	}
	_, err := d.client.Cluster().StartProcedure(ctx, &metasrvpb.StartProcedureRequest{
		Reason: "a sample move for the console",
		Procedure: &metasrvpb.StartProcedureRequest_MigrateRegion{
			MigrateRegion: &metasrvpb.MigrateRegion{RegionId: uint64(metasrv.NewRegionID(metasrv.FirstTableID, 0))},
		},
	})
	return err
}

// usageHints returns a text with commands to try.
func (d *demo) usageHints() string {
	c := d.cluster
	host, port, _ := strings.Cut(c.Frontends[0].MySQL, ":")
	metactl := strings.Join(append([]string{c.Bin.Metactl, "--endpoints", strings.Join(c.Endpoints(), ",")}, c.ClientFlags("admin")...), " ")
	url, curl, mysql, tsdb := "http://"+c.Frontends[0].HTTP, "curl -i", "mysql", ""
	console := "http://" + c.Members[0].HTTP + "/ui/"
	if files := c.TLS(); !files.IsZero() {
		console = "https://" + c.Members[0].HTTP + "/ui/ (the browser needs the client certificate " + files.Cert + ")"
		url, curl, mysql, tsdb = "https://"+c.Frontends[0].HTTP, curl+" --cacert "+files.TrustedCA, mysql+" --ssl-ca="+files.TrustedCA, " --cacert "+files.TrustedCA
	}
	lines := []string{
		"",
		"Open the console: " + console,
		"",
		"The cluster runs, and writes the metrics of this machine once a second. Try:",
		"",
		fmt.Sprintf("  %s '%s/write?precision=s&db=public' --data-binary \"metrics,host=me,metric=mood,device=desk value=9 $(date +%%s)\"", curl, url),
		fmt.Sprintf("  %s -h %s -P %s -u root public -e 'SELECT metric, COUNT(*), AVG(value) FROM metrics GROUP BY metric'", mysql, host, port),
		fmt.Sprintf("  %s sql --addr %s%s -e \"SELECT * FROM metrics WHERE metric = 'mood'\"", c.Bin.TSDB, c.Frontends[0].MySQL, tsdb),
		"  " + metactl + " status",
		"  " + metactl + " table route metrics",
		"",
		"With load, metasrv asks for more datanodes, within some minutes. Put some on it in another terminal, and end that by Ctrl-C:",
		"",
		fmt.Sprintf("  %s load --addr %s%s --wcus %d", c.Bin.TSDB, c.Frontends[0].MySQL, tsdb, peakLoad),
		"",
		"Ctrl-C ends the cluster.",
		"",
	}
	return strings.Join(lines, "\n") + "\n"
}
