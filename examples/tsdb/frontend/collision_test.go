package frontend_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/points"
)

// TestPointsThatShareAKey sends two points that InfluxDB keeps apart, in both orders, and in one or
// two requests. The second must be refused. At different times, both must be stored.
func TestPointsThatShareAKey(t *testing.T) {
	s, tables := start(t, 1), 0
	for _, pair := range [][2]string{
		{"m#,host=a,core=0 v=", "m#,host=a,core=1 v="},
		{"m#,host=a,core=0 v=", "m#,host=a v="},
		{"m#,host=a v=", "m#,host=a V="},
		{"m#,host=a v=", "m#,Host=a v="},
		{"m#,host=a v=", "M#,host=a v="},
		{"m#,host=a v=", `m# host="a",v=`},
	} {
		for variant := range 4 {
			tables++
			named := strings.NewReplacer("#", fmt.Sprint(tables)).Replace
			s.exec(named("CREATE TABLE m# (host VARCHAR(9), ts DATETIME, core VARCHAR(9), v DOUBLE, PRIMARY KEY (host, ts))"))
			first, second := named(pair[variant%2]), named(pair[1-variant%2])
			body := second + "2 5\n" + second + "3 6"
			if variant < 2 {
				s.writeLines(first + "1 5")
			} else {
				body = first + "1 5\n" + body
			}
			if status, text := s.post("", body); status != http.StatusBadRequest || !strings.Contains(text, "would overwrite") {
				t.Errorf("%q after %q: %d %s", body, first, status, text)
			}
			s.writeLines(first+"1 5", second+"3 6") // retries
			s.expect(named("SELECT v FROM m# ORDER BY v"), "1\n3")
		}
	}
	s.writeLines("m1,host=a,core=0 v=7 5")
	s.expect("SELECT v FROM m1 WHERE core = '0'", "7")

	s.writeLines("m1,host=c,core=0 v=1 5")
	s.refuseLine(1, `m1,host=c core="0",v=2 5`)

	s.writeLines(`field,host=a core="0",v=1 5`)
	s.refuseLine(1, "field,host=a,core=0 v=2 5")
	s.refuseLine(2, `both,host=a core="0",v=1 5`, "both,host=a,core=0 v=2 5")
}

func TestRefusedLineDoesNotCostLaterLines(t *testing.T) {
	s := start(t, 1)
	s.exec("CREATE TABLE m (host VARCHAR(9), ts DATETIME, core VARCHAR(9), v DOUBLE, PRIMARY KEY (host, ts))")
	s.writeLines("m,host=a,core=0 v=1 5")
	s.refuseLine(1, "m,host=a,core=1 v=2 5", "m,host=a,core=0 v=3 5", "m,host=b,core=0 v=4 5")
	s.expect("SELECT v FROM m ORDER BY host", "3\n4")

	for table, bad := range map[string]string{"tag": ",host=" + strings.Repeat("x", 256) + ` v="s"`, "field": ` v="` + strings.Repeat("x", 1<<16) + `"`} {
		if status, text := s.post("", table+bad+"\n"+table+",host=a v=1"); status != http.StatusBadRequest || !strings.Contains(text, "dropped=1") {
			t.Errorf("a long %s: %d %s", table, status, text)
		}
		s.expect("SELECT v FROM "+table, "1")
	}
}

func TestNamesWithIrregularCaseShareAColumn(t *testing.T) {
	s := start(t, 1)
	s.writeLines("m,τοπος=a İl=1 1", "m,ΤΟΠΟΣ=b il=2 2")
	s.expect("SELECT τοπος, İl FROM m ORDER BY ts", "a|1\nb|2")
}

// Without the option, the region leader would let later points overwrite the row.
func TestPointIsRefusedIfItsOptionCannotBeSet(t *testing.T) {
	s := start(t, 1)
	var columns, tags string
	for i := range catalog.MaxOptions + 1 {
		columns, tags = columns+fmt.Sprintf(", t%d VARCHAR(9)", i), tags+fmt.Sprintf(",t%d=a", i)
	}
	s.exec("CREATE TABLE m (ts DATETIME PRIMARY KEY, v DOUBLE" + columns + ")")
	if status, text := s.post("", "m"+tags+" v=1 5\nm v=2 6"); status != http.StatusBadRequest || !strings.Contains(text, "partial write: line 1") {
		t.Errorf("%d %s", status, text)
	}
	s.expect("SELECT v FROM m", "2")
}

// refuseLine sends lines, of which only the line with the given number must collide.
func (s *system) refuseLine(number int, lines ...string) {
	s.t.Helper()
	want := regexp.MustCompile(fmt.Sprintf("partial write: line %d: the point would overwrite .*merge_mode=last_row' dropped=1", number))
	if status, text := s.post("", strings.Join(lines, "\n")); status != http.StatusBadRequest || !want.MatchString(text) {
		s.t.Errorf("%q: %d %s", lines[number-1], status, text)
	}
}

func TestLastRowIsNotChecked(t *testing.T) {
	s := start(t, 1)
	s.exec("CREATE TABLE state (host VARCHAR(9) PRIMARY KEY, ts DATETIME, v DOUBLE) COMMENT 'merge_mode=last_row'")
	s.writeLines("state,host=a v=1 1", "state,host=a v=2 2")
	s.writeLines("STATE,host=a v=3 3")
	s.expect("SELECT v FROM state", "3")

	s.writeLines("cpu v=1 1")
	s.refuseLine(2, "cpu v=2 2", "CPU v=3 1", "state,host=a v=4 4")
	s.exec("ALTER TABLE cpu COMMENT 'merge_mode=last_row'")
	s.writeLines("CPU v=3 1")
	s.expect("SELECT v FROM cpu ORDER BY ts", "3\n2")
}

// Of concurrent points with one key, only one is acknowledged and stored. So are the other lines.
func TestFrontendsRaceForAKey(t *testing.T) {
	s := start(t, 2)
	other := *s
	other.frontendNumber++
	other.startFrontend()
	for n, c := range []struct{ definition, line string }{
		{"(host, ts)) COMMENT 'replicas=2'", ",core=# v=# 5"},
		{"(host, ts)) COMMENT 'merge_mode=last_non_null' PARTITION BY KEY (host) PARTITIONS 2", ",core=# v=# 5"},
		{"(host))", " v=# #"},
	} {
		table := fmt.Sprint("m", n)
		s.exec("CREATE TABLE " + table + " (host VARCHAR(9), ts DATETIME, core VARCHAR(9), v DOUBLE, PRIMARY KEY " + c.definition)
		var clients sync.WaitGroup
		acknowledged := make(chan string, 8)
		for i := range cap(acknowledged) {
			clients.Go(func() {
				body := strings.ReplaceAll(table+",host=own# v=1 5\n"+table+",host=shared"+c.line, "#", fmt.Sprint(i))
				if status, _ := []*system{s, &other}[i%2].post("", body); status == http.StatusNoContent {
					acknowledged <- fmt.Sprint(i)
				}
			})
		}
		if clients.Wait(); len(acknowledged) != 1 {
			t.Fatalf("%s: %d points with one key are acknowledged", c.definition, len(acknowledged))
		}
		s.expect("SELECT v FROM "+table+" WHERE host = 'shared'", <-acknowledged)
		s.expect("SELECT COUNT(*) FROM "+table, "9")
	}
}

// A frontend that doesn't watch routes never learns of the option that another frontend sets.
func TestOutdatedFrontendOverwritesNoPoint(t *testing.T) {
	s := start(t, 1)
	tables := cluster.New(cluster.Config{Client: s.client})
	defer func() { _ = tables.Close() }()
	for table, line := range map[string]string{"tag": "tag,core=0 v=1 5", "letter": "letter V=1 5"} {
		s.exec("CREATE TABLE " + table + " (ts DATETIME PRIMARY KEY, core VARCHAR(9), v DOUBLE)")
		if _, err := tables.Table(t.Context(), tables.Name("public", table)); err != nil {
			t.Fatal(err)
		}
		s.writeLines(line)
		point := points.Point{Table: table, Time: time.Unix(0, 5), Values: []points.Value{{Name: "v", Value: 2.0}}}
		if result, err := (points.Writer{Store: tables}).Write(t.Context(), "public", []points.Point{point}); err != nil || len(result.Refused) != 1 {
			t.Errorf("after %q: %v, %v", line, result, err)
		}
		s.expect("SELECT v FROM "+table, "1")
	}
}

func TestReplaceSelectKeepsNanoseconds(t *testing.T) {
	s := start(t, 1)
	if code, text := s.post("?db=public", "n,h=a v=1 1000000123\nn,h=b v=2 1000000000\nn,h=b v=3 1000000001"); code != http.StatusNoContent {
		t.Fatal(code, text)
	}
	const multiply = "REPLACE INTO n (ts, h, v) SELECT ts, h, v * 10 FROM n"
	s.exec(multiply + " WHERE h = 'a'")
	if _, err := s.db.Exec(multiply); err == nil || !strings.Contains(err.Error(), "1062") {
		t.Errorf("two rows with the same visible key: got %v, want error 1062", err)
	}
	if got := s.query("SELECT GROUP_CONCAT(v ORDER BY v) FROM n"); got != "2,3,10" {
		t.Errorf("the values are %s, want 2,3,10", got)
	}
}
