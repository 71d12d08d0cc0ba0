package replicated

import (
	"bytes"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server"
)

func (c *cluster) memberConfig() server.Config {
	cfg := membertest.Config(c.t, c.net.Host(memberHost), memberHost)
	cfg.Logger = c.logger()
	return cfg
}

// newNode adds a datanode that doesn't run yet.
func (c *cluster) newNode() *node {
	id := len(c.nodes) + 1
	n := &node{id: metasrv.NodeID(id), ip: fmt.Sprint("10.0.0.", id), dir: c.t.TempDir()}
	c.nodesMu.Lock()
	defer c.nodesMu.Unlock()
	c.nodes = append(c.nodes, n)
	return n
}

// node returns the datanode with that id. Any goroutine may call it.
func (c *cluster) node(id metasrv.NodeID) *node {
	c.nodesMu.Lock()
	defer c.nodesMu.Unlock()
	return c.nodes[id-1]
}

func (c *cluster) drain(n *node) {
	resp, err := c.Metasrv().Cluster().StartProcedure(c.t.Context(), &metasrvpb.StartProcedureRequest{
		Procedure: &metasrvpb.StartProcedureRequest_DrainNode{DrainNode: &metasrvpb.DrainNode{NodeId: uint64(n.id)}},
	})
	c.await(resp.GetProcedure(), err)
}

// migrations returns the number of migrations so far, with any result.
func (c *cluster) migrations() (count int) {
	resp, err := c.Metasrv().Cluster().ListProcedures(c.t.Context(), &metasrvpb.ListProceduresRequest{Ended: true})
	c.must(err)
	for _, p := range resp.GetProcedures() {
		if p.GetKind() == metasrvpb.ProcedureKind_PROCEDURE_KIND_MIGRATE_REGION {
			count++
		}
	}
	return count
}

// delayAllLinks delays each direction between any two hosts.
func (c *cluster) delayAllLinks(by time.Duration) {
	hosts := []string{memberHost, frontendHost}
	for _, n := range c.nodes {
		hosts = append(hosts, n.ip)
	}
	for _, from := range hosts {
		for _, to := range hosts {
			c.net.Delay(from, to, by)
		}
	}
}

// backUp returns a backup of metasrv.
func (c *cluster) backUp() []byte {
	var backup bytes.Buffer
	c.must(c.member.Node().Snapshot().Write(&backup))
	return backup.Bytes()
}

// restore replaces the member by one from a backup. The datanodes keep running.
func (c *cluster) restore(backup []byte) {
	c.must(c.member.Close())
	cfg := c.memberConfig()
	_, err := server.RestoreFrom(&cfg, bytes.NewReader(backup), "backup")
	c.must(err)
	c.member = membertest.Start(c.t, cfg)
	time.Sleep(30 * time.Second)
}

// endQuarantine accepts no loss.
func (c *cluster) endQuarantine() {
	c.t.Helper()
	status, err := c.Metasrv().Cluster().Status(c.t.Context(), &metasrvpb.StatusRequest{})
	c.must(err)
	_, err = c.Metasrv().Maintenance().EndQuarantine(c.t.Context(), &metasrvpb.EndQuarantineRequest{ClusterId: status.GetHeader().GetClusterId()})
	c.must(err)
}
