package frontend_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/points"
	"github.com/metasrv/metasrv/examples/tsdb/internal/collision"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// writePolicy sends lines of a retention policy, which must be stored.
func (s *system) writePolicy(policy, body string) {
	s.t.Helper()
	if status, text := s.post("?rp="+policy, body); status != http.StatusNoContent {
		s.t.Errorf("%q in policy %q: %d %s", body, policy, status, text)
	}
}

// refusePolicy sends lines of a retention policy, of which one must collide with another policy.
func (s *system) refusePolicy(policy, body string) {
	s.t.Helper()
	status, text := s.post("?rp="+policy, body)
	if status != http.StatusBadRequest || !strings.Contains(text, "may belong to another policy") || !strings.Contains(text, "dropped=1") {
		s.t.Errorf("%q in policy %q: %d %s", body, policy, status, text)
	}
}

// createPolicyTable creates a table with SQL, which records no retention policy.
func (s *system) createPolicyTable(name, comment string) {
	s.t.Helper()
	s.exec("CREATE TABLE " + name + " (ts DATETIME PRIMARY KEY, v DOUBLE) COMMENT '" + comment + "'")
}

func TestRetentionPolicies(t *testing.T) {
	s := start(t, 1)
	run := func(name string, test func(s *system)) {
		t.Run(name, func(t *testing.T) {
			own := *s
			own.t = t
			test(&own)
		})
	}
	for i, pair := range [][2]string{{"", "year"}, {"year", "autogen"}, {"year", "Year"}} {
		for _, creator := range []string{"points", "sql"} {
			table := fmt.Sprint(creator, i)
			run("two policies in "+table, func(s *system) {
				if creator == "sql" {
					s.createPolicyTable(table, "")
				}
				s.writePolicy(pair[0], table+" v=1 5")
				s.writePolicy(pair[0], table+" v=2 5")
				s.refusePolicy(pair[1], table+" v=3 5\n"+table+" v=4 6")
				s.refusePolicy(pair[0], table+" v=5 6")
				s.writePolicy(pair[1], table+" v=4 6") // a retry
				s.writePolicy(pair[0], table+" v=6 7")
				s.expect("SELECT * FROM "+table+" ORDER BY v", "1970-01-01 00:00:00|2\n1970-01-01 00:00:00|4\n1970-01-01 00:00:00|6")
			})
		}
	}
	run("autogen is the default", func(s *system) {
		s.writePolicy("", "same v=1 5")
		s.writePolicy("autogen", "same v=2 5")
		s.expect("SELECT v FROM same", "2")
	})
	run("a refused policy leaves no trace", func(s *system) {
		s.writePolicy("", "trace v=1 5")
		s.refusePolicy("year", "trace v=2 5")
		s.writePolicy("", "trace v=3 5")
		s.expect("SELECT v FROM trace", "3")
	})
	run("only older rows have an unknown policy", func(s *system) {
		s.createPolicyTable("older", "")
		s.writePolicy("", "older v=1 5")
		s.writePolicy("year", "older v=2 6")
		s.writePolicy("year", "older v=3 6")
		s.refusePolicy("year", "older v=4 5")
		s.expect("SELECT v FROM older ORDER BY v", "1\n3")
	})
	run("a refused policy claims no table", func(s *system) {
		s.createPolicyTable("owned", "")
		s.writePolicy("", "owned v=1 5")
		s.refusePolicy("typo", "owned v=2 5")
		s.writePolicy("", "owned v=3 5")
		s.expect("SELECT v FROM owned", "3")
	})
	run("a refusal names the command that claims the table", func(s *system) {
		s.createPolicyTable("named", "")
		var first, second strings.Builder
		for at := range 100 {
			fmt.Fprintln(&first, "named v=1", at*1e9)
			fmt.Fprintln(&second, "named v=2", at*1e9)
		}
		s.writePolicy("", first.String())
		if _, text := s.post("?rp=year", second.String()); !strings.Contains(text, "--set retention_policy=year") || !strings.Contains(text, "dropped=100") {
			s.t.Error(text)
		}
		s.writePolicy("", second.String())
	})
	run("the first point of a policy adds a field", func(s *system) {
		s.exec("CREATE TABLE fields (ts DATETIME PRIMARY KEY, v DOUBLE, w DOUBLE)")
		s.writePolicy("", "fields v=1 5")
		s.writePolicy("year", "fields w=2 5")
		s.expect("SELECT v, w FROM fields", "1|2")
	})
	run("an old point doesn't affect the later points of its request", func(s *system) {
		s.exec("CREATE TABLE bound (ts DATETIME PRIMARY KEY, v DOUBLE, w DOUBLE)")
		s.writePolicy("", "bound v=1 5")
		s.writePolicy("year", "bound v=2,w=2 6")
		s.writePolicy("year", "bound v=3 4\nbound v=4 6")
		s.expect("SELECT v, w FROM bound ORDER BY v", "1|NULL\n3|NULL\n4|NULL")
		s.refusePolicy("year", "bound v=5 5\nbound v=6 6")
		s.expect("SELECT v FROM bound ORDER BY v", "1\n3\n6")
	})
	run("last_row overwrites", func(s *system) {
		s.createPolicyTable("state", "merge_mode=last_row")
		s.writePolicy("", "state v=1 5")
		s.writePolicy("year", "state v=2 5")
		s.expect("SELECT v FROM state", "2")
	})
	run("an export in one request", func(s *system) {
		s.refusePolicy("", "# CONTEXT-RETENTION-POLICY:autogen\nexport v=1 5\n# CONTEXT-RETENTION-POLICY:year\r\nexport v=2 5\nexport v=3 6")
		s.refusePolicy("", "export v=4 6")
		s.expect("SELECT v FROM export ORDER BY v", "1\n3")
	})
	run("a bucket names a policy", func(s *system) {
		s.writePolicy("", "bucket v=1 5")
		resp, err := http.Post(s.http+"/api/v2/write?bucket=public/year", "text/plain", strings.NewReader("bucket v=2 5"))
		if err != nil {
			s.t.Fatal(err)
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusBadRequest {
			s.t.Errorf("status %d", resp.StatusCode)
		}
	})
	run("an invalid name is refused", func(s *system) {
		if status, text := s.post("?rp=%ff", "invalid v=1 5"); status != http.StatusBadRequest || !strings.Contains(text, "not UTF-8") {
			s.t.Errorf("%d %s", status, text)
		}
	})
	for i, policy := range []string{"", "month"} {
		run(fmt.Sprintf("an outdated frontend writes %q", policy), func(s *system) {
			table := fmt.Sprint("outdated", i)
			s.createPolicyTable(table, "")
			outdated := cluster.New(cluster.Config{Client: s.client}) // it doesn't watch routes
			defer func() { _ = outdated.Close() }()
			if _, err := outdated.Table(t.Context(), outdated.Name("public", table)); err != nil {
				s.t.Fatal(err)
			}
			s.writePolicy("year", table+" v=1 5")
			var sent []points.Point
			for _, at := range []int64{5, 6} {
				sent = append(sent, points.Point{Table: table, Time: time.Unix(0, at), RetentionPolicy: policy, Values: []points.Value{{Name: "v", Value: 2.0}}})
			}
			if result, err := (points.Writer{Store: outdated}).Write(t.Context(), "public", sent); err != nil || len(result.Refused) != 1 {
				s.t.Errorf("%v, %v", result, err)
			}
			s.refusePolicy("year", table+" v=3 6")
			s.expect("SELECT v FROM "+table+" ORDER BY v", "1\n2")
		})
	}
}

// Of concurrent points of several policies with one key, only one is acknowledged and stored.
func TestPoliciesRaceForAKey(t *testing.T) {
	s := start(t, 2)
	other := *s
	other.frontendNumber++
	other.startFrontend()
	s.createPolicyTable("created", "replicas=2")
	for _, table := range []string{"created", "missing"} {
		policies := []string{"", "day", "week", "year"}
		acknowledged := make(chan string, len(policies))
		var clients sync.WaitGroup
		for i, policy := range policies {
			clients.Go(func() {
				switch status, text := []*system{s, &other}[i%2].post("?rp="+policy, fmt.Sprintf("%s v=%d 5\n%[1]s v=9 1%[2]d", table, i)); status {
				case http.StatusNoContent:
					acknowledged <- fmt.Sprint(i)
				case http.StatusBadRequest:
				default:
					t.Errorf("%s, policy %q: %d %s", table, policy, status, text)
				}
			})
		}
		clients.Wait()
		if len(acknowledged) != 1 {
			t.Fatalf("%s: %d points with one key are acknowledged", table, len(acknowledged))
		}
		s.expect("SELECT v FROM "+table+" ORDER BY v", <-acknowledged+"\n9\n9\n9\n9")
	}
}

func TestClaimNeedsOnlyTheRegionsOfItsPoints(t *testing.T) {
	s := start(t, 2)
	s.exec("CREATE TABLE t (ts DATETIME PRIMARY KEY, v DOUBLE) COMMENT 'replicas=1' PARTITION BY KEY (ts) PARTITIONS 2")
	c := cluster.New(cluster.Config{Client: s.client})
	defer func() { _ = c.Close() }()
	table, err := c.Table(t.Context(), c.Name("public", "t"))
	if err != nil {
		t.Fatal(err)
	}
	at := time.Unix(5, 0)
	_, tasks, err := c.PlanScan(t.Context(), table, []cluster.Condition{
		{Column: "ts", Comparison: tsdbpb.Comparison_COMPARISON_EQ, Values: []any{column.Timestamp(at.UnixNano())}},
	})
	if err != nil || len(tasks) != 1 {
		t.Fatal(tasks, err)
	}
	other := 3 - uint64(tasks[0].Region.Leader.NodeID)
	stopped := s.stopDatanode(other)
	write := func(v float64) (refused int) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), shortTimeout)
		defer cancel()
		sent := []points.Point{{Table: "t", Time: at, RetentionPolicy: "year", Values: []points.Value{{Name: "v", Value: v}}}}
		result, err := points.Writer{Store: c}.Write(ctx, "public", sent)
		if err != nil {
			t.Fatal(err)
		}
		return len(result.Refused)
	}
	if write(1) != 0 || write(2) != 1 {
		t.Error("want the new point stored, and its overwrite refused")
	}
	_ = c.Close() // ends the search
	c = cluster.New(cluster.Config{Client: s.client, SchemaAge: time.Nanosecond})
	s.startDatanode(other, stopped.addr, stopped.dir)
	s.eventually("a later write has repeated the search", func() bool {
		write(1)
		table, err := c.Table(t.Context(), table.Name)
		return err == nil && table.Schema.GetOptions()[collision.OptionUnknownUntil] == "1970-01-01T00:00:05Z"
	})
}
