package zones

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"

	"github.com/metasrv/metasrv/internal/devtools/hosts"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	tableName = "t"
	// These addresses are on the client hosts of the example database.
	frontendAddr, keyClientAddr = "127.0.0.1:4002", "127.0.0.1:4101"
)

// startDatabase starts the datanodes, and creates the table. Each write needs two replicas.
func (c *cluster) startDatabase() {
	for i, host := range c.nodes {
		c.startDatanode(host, i+1)
	}
	if c.tsdb {
		for i, zone := range zoneNames {
			c.startFrontend(c.clients[zone].host, 101+i)
		}
	}
	c.await("all nodes are live", setupTimeout, c.checkNodesLive)
	if c.tsdb {
		c.createSQLTable()
	} else {
		c.createKeyValueTable()
	}
	c.awaitInSync()
}

func (c *cluster) startDatanode(host *hosts.Host, id int) {
	dir := filepath.Join(c.dataDir, host.Name)
	cmd := DatanodeCommand(program("kv"), host, id, dir, c.clientFlags(host)...)
	if c.tsdb {
		cmd = exec.Command(program("tsdb"), "datanode", "--node-id", fmt.Sprint(id), "--listen", host.Addr(4001), "--data-dir", dir, "--zone", host.Zone)
		cmd.Args = append(append(cmd.Args, "--insecure"), c.clientFlags(host)...)
	}
	c.run(host, host.Name, cmd)
}

// startFrontend starts a frontend of the example database, and an SQL client beside it.
func (c *cluster) startFrontend(host *hosts.Host, id int) {
	args := []string{"frontend", "--node-id", fmt.Sprint(id), "--mysql-listen", frontendAddr, "--advertise", host.Addr(4002), "--zone", host.Zone}
	c.run(host, "frontend-"+host.Zone, exec.Command(program("tsdb"), append(args, c.clientFlags(host)...)...))
	c.run(host, "keyclient-"+host.Zone, exec.Command(program("keyclient"), "-frontend", frontendAddr, "-listen", keyClientAddr))
}

func (c *cluster) checkNodesLive(ctx context.Context) error {
	want := len(c.nodes)
	if c.tsdb {
		want += len(c.clients)
	}
	response, err := c.api.ListNodes(ctx, &metasrvpb.ListNodesRequest{})
	if err != nil {
		return err
	}
	for _, node := range response.GetNodes() {
		if node.GetState() == metasrvpb.NodeState_NODE_STATE_LIVE {
			want--
		}
	}
	if want > 0 {
		return fmt.Errorf("%d nodes are not live", want)
	}
	return nil
}

func (c *cluster) createKeyValueTable() {
	host := c.clients["a"].host
	c.mustRun(host, c.clientProcess(host, "-create", fmt.Sprint(c.regions)))
}

func (c *cluster) createSQLTable() {
	statement := fmt.Sprintf(`CREATE TABLE %s (k VARCHAR(64) NOT NULL, v VARCHAR(64), PRIMARY KEY (k))
		COMMENT 'replicas=3 min_in_sync_replicas=2' PARTITION BY KEY (k) PARTITIONS %d`, tableName, c.regions)
	c.mustRun(c.clients["a"].host, exec.Command(program("tsdb"), "sql", "--addr", frontendAddr, "-e", statement))
}
