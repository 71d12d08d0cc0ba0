package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// settleTimeout is how long the cluster may take to recover completely after the last fault.
const settleTimeout = 90 * time.Second

// maxProbation is how long metasrv avoids a flapping datanode after its last outage, at most.
const maxProbation = 5 * time.Minute

// listRegions returns metasrv's description of all regions.
func (c *chaosRun) listRegions(ctx context.Context) ([]*metasrvpb.RegionInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	resp, err := c.client.Cluster().ListRegions(ctx, &metasrvpb.ListRegionsRequest{})
	return resp.GetRegions(), err
}

func leaderOf(r *metasrvpb.RegionInfo) *metasrvpb.Replica {
	for _, p := range r.GetReplicas() {
		if p.GetRole() == metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER {
			return p
		}
	}
	return nil
}

// awaitFullRecovery waits until the cluster has recovered completely. Every region must have a
// leader and all of its replicas in sync, and no procedure may be running.
func (c *chaosRun) awaitFullRecovery(ctx context.Context) error {
	began := time.Now()
	var probation time.Duration
	for {
		reason := c.whyNotRecovered(ctx)
		if reason == "" {
			c.out.Print("every region is led and has its replicas in sync, and no procedure runs, after %s", time.Since(began).Round(100*time.Millisecond))
			return nil
		}
		if err := c.cluster.CheckRunning(); err != nil {
			return err
		}
		if c.hasProbation(ctx) {
			probation = min(time.Since(began), maxProbation)
		}
		if within := probation + settleTimeout + c.slack; time.Since(began) > within {
			return fmt.Errorf("%s: not whole again %s after the last fault: %s", c.origin(), within, reason)
		}
		if !loadgen.Sleep(ctx, 200*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// hasProbation reports whether repeated faults have put a datanode or a link on probation. Its
// followers then stay out of sync, and it gets no replicas.
func (c *chaosRun) hasProbation(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	health, _ := c.client.Cluster().GetHealth(ctx, &metasrvpb.GetHealthRequest{}) // the caller asks again
	return slices.ContainsFunc(health.GetNotices(), func(text string) bool { return strings.Contains(text, " flapping") })
}

// whyNotRecovered returns the first reason why the cluster has not fully recovered, or "".
func (c *chaosRun) whyNotRecovered(ctx context.Context) string {
	regions, err := c.listRegions(ctx)
	if err != nil {
		return err.Error()
	}
	for _, r := range regions {
		if r.GetTableState() != metasrvpb.TableState_TABLE_STATE_PUBLIC {
			continue
		}
		name := fmt.Sprintf("region %d of %s", r.GetRegionId(), r.GetTableName().GetTableName())
		switch leader := leaderOf(r); {
		case leader == nil:
			return name + " has no leader"
		case r.GetProblem() != "":
			return name + ": " + r.GetProblem()
		case len(r.GetReplicas()) < replicaCount(r.GetTableName().GetTableName()):
			return fmt.Sprintf("%s has only %d replicas", name, len(r.GetReplicas()))
		case !c.leaderHistory.hasSeenEpoch(r.GetRegionId(), r.GetLeaderEpoch()):
			return name + ": the watch of its leaders is behind"
		}
		for _, p := range r.GetReplicas() {
			if !p.GetInSync() || p.GetLost() {
				return fmt.Sprintf("%s: replica %d on node %d is not in sync", name, p.GetReplicaId(), p.GetPeer().GetId())
			}
		}
	}
	all, err := c.client.Cluster().ListMembers(ctx, &metasrvpb.ListMembersRequest{})
	if err != nil {
		return err.Error()
	}
	if voters := slices.DeleteFunc(all.GetMembers(), func(m *metasrvpb.Member) bool { return !m.GetVoter() }); len(voters) != numMembers {
		return fmt.Sprintf("%d members of metasrv vote, not %d", len(voters), numMembers)
	}
	running, err := c.client.Cluster().ListProcedures(ctx, &metasrvpb.ListProceduresRequest{})
	switch {
	case err != nil:
		return err.Error()
	case len(running.GetProcedures()) > 0:
		p := running.GetProcedures()[0]
		return fmt.Sprintf("procedure %d (region %d, node %d) waits for %s", p.GetProcedureId(), p.GetRegionId(), p.GetNodeId(), p.GetWaitingFor())
	}
	// Ping the frontends too, because one that was just restarted may not be listening yet.
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for frontend, db := range c.dbs {
		if err := db.PingContext(ctx); err != nil {
			return fmt.Sprintf("frontend %d doesn't respond: %v", frontend, err)
		}
	}
	return ""
}

// verify reads all rows through each frontend and from each replica, and checks them. It also
// checks the journals.
func (c *chaosRun) verify(ctx context.Context) error {
	c.printSummary()
	for frontend := range c.dbs {
		for w := range numWriters {
			found, err := c.load.queryEventsTable(frontend, w, 0)
			if err != nil {
				return fmt.Errorf("reading everything back through frontend %d: %w", frontend, err)
			}
			if err := c.load.appendHistories[w].expectRecentRows(0).check(found); err != nil {
				c.reportWrongData(fmt.Errorf("in the end, through frontend %d: %w", frontend, err))
			}
			values, err := c.load.queryLatestTable(frontend, w)
			if err != nil {
				return fmt.Errorf("reading everything back through frontend %d: %w", frontend, err)
			}
			if err := c.load.overwriteHistories[w].check(c.load.overwriteHistories[w].minValues(), values); err != nil {
				c.reportWrongData(fmt.Errorf("in the end, through frontend %d: %w", frontend, err))
			}
		}
	}
	if err := c.verifyTables(ctx); err != nil {
		return err
	}
	if err := c.compareReplicas(ctx); err != nil {
		return err
	}
	acks, err := c.verifyJournals()
	c.out.Print("%d acknowledgements of datanodes under %d elections were looked at", acks, c.leaderHistory.electionCount())
	if err != nil || c.hasViolations() || c.hasOldDatanodes() || c.keepData {
		return err
	}
	return c.truncateAll(ctx)
}

// verifyJournals checks the datanodes' write journals, and returns the number of acknowledged
// writes in them.
func (c *chaosRun) verifyJournals() (acks int, err error) {
	journals, err := c.readJournals()
	if err != nil {
		return 0, err
	}
	for _, lines := range journals {
		for _, l := range lines {
			if l.kind == "ack" {
				acks++
			}
		}
	}
	if err := errors.Join(checkJournals(journals, c.leaderHistory), c.routes.checkSuccession(journals)); err != nil {
		c.reportWrongData(err)
	}
	return acks, nil
}

// compareReplicas reads each replica directly and checks that all replicas of a region have the
// same rows. Reads can fail while a restarted datanode reconnects or drops out of the in-sync set.
// In that case it waits for the cluster to recover and retries.
func (c *chaosRun) compareReplicas(ctx context.Context) error {
	for deadline := time.Now().Add(settleTimeout + c.slack); ; {
		err := c.compareReplicasOnce(ctx)
		transient := status.Code(err) == codes.Unavailable || status.Code(err) == codes.FailedPrecondition
		if !transient || time.Now().After(deadline) || !loadgen.Sleep(ctx, time.Second) {
			return err
		}
		c.out.Print("again: %v", err)
		if err := c.awaitFullRecovery(ctx); err != nil {
			return err
		}
	}
}

func (c *chaosRun) compareReplicasOnce(ctx context.Context) error {
	regions, err := c.listRegions(ctx)
	if err != nil {
		return err
	}
	compared := 0
	for _, r := range regions {
		var first []string
		for i, p := range r.GetReplicas() {
			rows, err := c.dumpReplica(ctx, r, p)
			if err != nil {
				return fmt.Errorf("rows of replica %d of region %d on node %d: %w", p.GetReplicaId(), r.GetRegionId(), p.GetPeer().GetId(), err)
			}
			compared++
			if i == 0 {
				first = rows
				continue
			}
			if !slices.Equal(first, rows) {
				c.reportWrongData(fmt.Errorf("region %d of %s: replica %d has %d rows, replica %d has %d, and they differ", r.GetRegionId(),
					r.GetTableName().GetTableName(), r.GetReplicas()[0].GetReplicaId(), len(first), p.GetReplicaId(), len(rows)))
			}
		}
	}
	c.out.Print("%d replicas of %d regions have the same rows as the others of their regions", compared, len(regions))
	return nil
}

// dumpReplica returns the sorted rows of one replica as text.
func (c *chaosRun) dumpReplica(ctx context.Context, r *metasrvpb.RegionInfo, p *metasrvpb.Replica) ([]string, error) {
	conn, err := dialDatanode(c.cluster.Datanodes[p.GetPeer().GetId()-1])
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	columns := []string{"writer", "seq"}
	if r.GetTableName().GetTableName() == "latest" {
		columns = []string{"writer", "k", "v"}
		if extra := c.columns.current; extra != nil {
			columns = append(columns, extra.GetName())
		}
	}
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()
	stream, err := tsdbpb.NewDatanodeClient(conn).Query(ctx, &tsdbpb.QueryRequest{
		Route:   &tsdbpb.Route{RegionId: r.GetRegionId(), ReplicaId: p.GetReplicaId(), LeaderEpoch: r.GetLeaderEpoch()},
		Columns: columns,
	})
	if err != nil {
		return nil, err
	}
	var rows []string
	for {
		resp, err := stream.Recv()
		if err != nil {
			sort.Strings(rows)
			return rows, ignoreEOF(err)
		}
		for i := range int(resp.GetRows().GetRowCount()) {
			row := ""
			for _, column := range resp.GetRows().GetColumns() {
				row += fmt.Sprint(batch.Value(column, i)) + " "
			}
			rows = append(rows, row)
		}
	}
}

// ignoreEOF returns nil if err is io.EOF, and err otherwise.
func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
