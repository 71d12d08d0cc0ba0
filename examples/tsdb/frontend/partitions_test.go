package frontend_test

import (
	"fmt"
	"strings"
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

func TestRulesOverTwoColumns(t *testing.T) {
	s := start(t, 2)
	for name, clause := range map[string]string{
		"grid": "ON COLUMNS (id, area) (id < 100 AND area < 'South', id < 100 AND area >= 'South', id >= 100 AND area <= 'East', id >= 100 AND area > 'East')",
		"ranges": `BY RANGE COLUMNS (id, area) (PARTITION a VALUES LESS THAN (1, 'South'), PARTITION b VALUES LESS THAN (99, MAXVALUE),
			PARTITION c VALUES LESS THAN (100, 'F'), PARTITION d VALUES LESS THAN (MAXVALUE, MAXVALUE))`,
	} {
		s.exec("CREATE TABLE " + name + " (id INT, area TEXT) PARTITION " + clause)
		s.exec("INSERT INTO " + name + " VALUES (NULL, NULL), (1, 'North'), (1, 'South'), (100, 'East'), (100, 'West')")
		s.eventually("each region reports its rows", func() bool {
			return s.query("SELECT table_rows FROM information_schema.partitions WHERE table_name = '"+name+"' ORDER BY partition_name") == "2\n1\n1\n1"
		})
		for _, test := range []struct{ where, rows, regions string }{
			{"id = 1", "2", "2"}, {"id = 100 AND area = 'East'", "1", "1"}, {"id IS NULL AND area IS NULL", "1", "1"},
		} {
			query := "SELECT COUNT(*) FROM " + name + " WHERE " + test.where
			if rows, plan := s.query(query), s.query("EXPLAIN "+query); rows != test.rows || !strings.Contains(plan, "regions: "+test.regions+" of 4") {
				t.Errorf("%s returns %s, by the plan\n%s", query, rows, plan)
			}
		}
	}
}
