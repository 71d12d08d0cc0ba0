package frontend_test

import (
	"fmt"
	"testing"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestInformationSchemaPartitions(t *testing.T) {
	s := start(t, 2)
	s.exec("CREATE TABLE plain (k INT)")
	s.exec("CREATE TABLE hashed (k INT) PARTITION BY HASH (k) PARTITIONS 2")
	s.exec(`CREATE TABLE ranges (k INT) PARTITION BY RANGE (k)
		(PARTITION low VALUES LESS THAN (3), PARTITION high VALUES LESS THAN (MAXVALUE))`)
	s.exec("INSERT INTO ranges VALUES (1), (2), (3)")
	const from = " FROM information_schema.partitions "
	s.eventually("all regions report their rows and sizes", func() bool {
		return s.query("SELECT COUNT(*), SUM(table_rows)"+from+"WHERE data_length > 0") == "5|3"
	})
	got := s.query(`SELECT table_name, partition_ordinal_position, partition_name, partition_method, partition_expression,
		partition_description, table_rows` + from + "WHERE table_schema = 'public' ORDER BY 1, 2")
	want := "hashed|1|p0|HASH|`k`|NULL|0\nhashed|2|p1|HASH|`k`|NULL|0\nplain|NULL|NULL|NULL|NULL|NULL|0\n" +
		"ranges|1|low|RANGE COLUMNS|`k`|3|2\nranges|2|high|RANGE COLUMNS|`k`|MAXVALUE|1"
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	if got := s.query("SELECT table_rows FROM information_schema.tables WHERE table_name = 'ranges' AND data_length > 0"); got != "3" {
		t.Errorf("the table has %q rows, want 3", got)
	}
	resp, err := s.client.Router().Route(t.Context(), &metasrvpb.RouteRequest{
		TableNames: []*metasrvpb.TableName{{CatalogName: metasrv.DefaultCatalog, SchemaName: "public", TableName: "ranges"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, route := range resp.GetTableRoutes()[0].GetRegionRoutes() {
		id, leader := route.GetRegion().GetId(), resp.GetPeers()[route.GetLeaderPeerIndex()]
		got := s.query(fmt.Sprint("SELECT leader_node_id, leader_address"+from+"WHERE region_id = ", id))
		if want := fmt.Sprintf("%d|%s", leader.GetId(), leader.GetAddr()); got != want {
			t.Errorf("region %d has the leader %s, want %s", id, got, want)
		}
	}
}
