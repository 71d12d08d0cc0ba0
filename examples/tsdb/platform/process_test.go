package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/datanode"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
	"github.com/metasrv/metasrv/internal/ports"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// runAsProgram is an environment variable that makes the test binary run as the platform, or as the
// datanode that the platform starts.
const runAsProgram = "RUN_AS_PROGRAM"

func TestMain(m *testing.M) {
	switch {
	case os.Getenv(runAsProgram) == "":
		os.Exit(m.Run())
	case len(os.Args) > 1 && os.Args[1] == "datanode":
		if err := runDatanode(os.Args[2:]); err != nil {
			fmt.Fprintln(os.Stderr, "datanode:", err)
			os.Exit(1)
		}
	default:
		main()
	}
}

// runDatanode takes the flags and the variables of tsdb datanode that the platform uses.
func runDatanode(args []string) error {
	c := datanode.Config{Logger: slog.New(slog.NewTextHandler(os.Stderr, nil))}
	flags := flag.NewFlagSet("datanode", flag.ContinueOnError)
	flags.Uint64Var((*uint64)(&c.NodeID), "node-id", 0, "")
	flags.StringVar(&c.Listen, "listen", "", "")
	flags.StringVar(&c.Advertise, "advertise", "", "")
	flags.StringVar(&c.DataDir, "data-dir", "", "")
	endpoints := flags.String("metasrv", "", "")
	if err := flags.Parse(args); err != nil {
		return err
	}
	c.Metasrv = strings.Split(*endpoints, ",")
	c.Client.TokenFile = os.Getenv("TSDB_TOKEN_FILE")
	c.Client.TLS = client.TLSFiles{TrustedCA: os.Getenv("TSDB_CACERT"), Cert: os.Getenv("TSDB_CERT"), Key: os.Getenv("TSDB_KEY")}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	return datanode.Run(ctx, c)
}

// startPlatform starts a platform with three datanodes. Each of them is a process. The platform has
// the role operator by its certificate, and the datanodes have their role by a token.
func startPlatform(t *testing.T, dir, listen, endpoint string, ca *certstest.CA, admin *client.Client) {
	t.Helper()
	const secret = "the-token-of-the-datanodes"
	hash := sha256.Sum256([]byte(secret))
	if _, err := metasrvpb.NewAuthClient(admin).CreateToken(t.Context(), &metasrvpb.CreateTokenRequest{
		Name: "datanodes", Role: metasrvpb.Role_ROLE_DATANODE, Hash: hash[:],
	}); err != nil {
		t.Fatal(err)
	}
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	own, datanodes := ca.Client("platform", "operator"), ca.Client("datanodes", "reader")
	p, err := local.Start(dir, "platform", os.Args[0], []string{runAsProgram + "=1"}, "-listen", listen, "-secret-file", writeSecret(t),
		"-metasrv", endpoint, "-tsdb", os.Args[0], "-dir", dir, "-datanodes", "3", "-cacert", own.TrustedCA, "-cert", own.Cert, "-key", own.Key,
		"-datanode-cert", datanodes.Cert, "-datanode-key", datanodes.Key, "-datanode-token-file", token)
	if err != nil {
		t.Fatal(err)
	}
	p.StopTimeout *= 3 // it stops its datanodes first
	t.Cleanup(func() {
		if err := p.Stop(); err != nil {
			t.Error(err)
		}
	})
}

var eventually = testwait.Poller{Timeout: 3 * time.Minute, Interval: 20 * time.Millisecond}.Until

// createRows creates a table whose regions are on all datanodes, and writes some rows.
func createRows(ctx context.Context, t *testing.T, db *cluster.Cluster, rows int) *cluster.Table {
	t.Helper()
	name := db.Name("public", "cpu")
	column := &metasrvpb.Column{Name: "k", Type: metasrvpb.DataType_DATA_TYPE_INT64}
	if err := db.CreateTable(ctx, &cluster.NewTable{
		Name: name, Schema: &metasrvpb.TableSchema{Columns: []*metasrvpb.Column{column}, PrimaryKey: []string{"k"}}, Replicas: 2,
		Rule: &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Hash{Hash: &metasrvpb.HashRule{Columns: []string{"k"}, Partitions: 6}}},
	}); err != nil {
		t.Fatal(err)
	}
	table, err := db.Table(ctx, name)
	if err != nil {
		t.Fatal(err)
	}
	in := cluster.Insert{Table: table}
	for k := range rows {
		in.Rows = append(in.Rows, []any{int64(k)})
	}
	if err := db.Write(ctx, in); err != nil {
		t.Fatal(err)
	}
	return table
}

// count returns how many rows a table has.
func count(ctx context.Context, t *testing.T, db *cluster.Cluster, table *cluster.Table) (rows int) {
	t.Helper()
	all, err := db.Scan(ctx, table, cluster.Query{})
	if err != nil {
		t.Fatal(err)
	}
	defer all.Close()
	for {
		if _, err := all.Next(); errors.Is(err, io.EOF) {
			return rows
		} else if err != nil {
			t.Fatal(err)
		}
		rows++
	}
}

// replicasOn returns how many replicas a datanode has.
func replicasOn(ctx context.Context, t *testing.T, c *client.Client, node uint64) (replicas int) {
	t.Helper()
	regions, err := c.Cluster().ListRegions(ctx, &metasrvpb.ListRegionsRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range regions.GetRegions() {
		for _, p := range r.GetReplicas() {
			if p.GetPeer().GetId() == node {
				replicas++
			}
		}
	}
	return replicas
}

// TestDatanodeProcessIsRemoved removes one of three datanodes on the advice of metasrv. Its regions
// move to the others with all rows. Then its process ends, and its folder is deleted.
func TestDatanodeProcessIsRemoved(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	const removed, rows = 2, 1000
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	listen, err := ports.ReserveAddrs(1)
	if err != nil {
		t.Fatal(err)
	}
	ca := certstest.New(t)
	m, c := startMetasrv(t, "http://"+listen[0], ca)
	dir := t.TempDir()
	startPlatform(t, dir, listen[0], m.GRPCAddr(), ca, c)
	eventually(t, "three datanodes are live", func() bool { return local.CountLiveDatanodes(ctx, c) == 3 })
	db := cluster.New(cluster.Config{Client: c})
	defer func() { _ = db.Close() }()
	table := createRows(ctx, t, db, rows)
	if replicasOn(ctx, t, c, removed) == 0 {
		t.Fatalf("datanode %d has no replicas that could move", removed)
	}
	node, err := c.Cluster().GetNode(ctx, &metasrvpb.GetNodeRequest{NodeId: removed})
	if err != nil {
		t.Fatal(err)
	}

	eventually(t, "the platform listens", func() bool {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", listen[0])
		return err == nil && conn.Close() == nil
	})
	record(ctx, t, m, removal(removed))
	sendRemoval(ctx, t, "http://"+listen[0], 1, removed)
	var d *metasrvpb.Decision
	eventually(t, "the decision has ended", func() bool {
		resp, err := c.Scheduler().GetDecision(ctx, &metasrvpb.GetDecisionRequest{DecisionId: 1})
		d = resp.GetDecision()
		return err == nil && d.GetEndedAtMs() != 0
	})
	if d.GetState() != metasrvpb.DecisionState_DECISION_STATE_DONE {
		t.Errorf("the decision is %s: %s", d.GetState(), d.GetNote())
	}
	if _, err := c.Cluster().GetNode(ctx, &metasrvpb.GetNodeRequest{NodeId: removed}); !errors.Is(err, metasrv.ErrNodeNotFound) {
		t.Errorf("metasrv still knows the datanode: %v", err)
	}
	if conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", node.GetNode().GetPeer().GetAddr()); err == nil {
		_ = conn.Close()
		t.Error("the process of the datanode still listens")
	} else if !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a connection to the removed datanode: %v, want a refusal", err)
	}
	if left, _ := filepath.Glob(filepath.Join(dir, fmt.Sprintf("*-%d", removed))); len(left) > 0 {
		t.Errorf("the datanode has left %v", left)
	}
	if n := replicasOn(ctx, t, c, removed); n > 0 || !local.AllReplicasInSync(ctx, c) {
		t.Errorf("%d replicas are on the removed datanode, or others are not in sync", n)
	}
	if n := count(ctx, t, db, table); n != rows {
		t.Errorf("%d rows are left of %d", n, rows)
	}
}
