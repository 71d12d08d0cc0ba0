package frontend_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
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

	s.exec("CREATE TABLE timeless (host VARCHAR(9) PRIMARY KEY, ts DATETIME, v DOUBLE)")
	for _, format := range []string{"m1,host=b,core=%d v=1 5", "timeless,host=b v=1 %d"} {
		var clients sync.WaitGroup
		var acknowledged atomic.Int32
		for i := range 8 {
			clients.Go(func() {
				if status, _ := s.post("", fmt.Sprintf(format, i)); status == http.StatusNoContent {
					acknowledged.Add(1)
				}
			})
		}
		if clients.Wait(); acknowledged.Load() != 1 {
			t.Errorf("%s: %d concurrent points with one key are acknowledged", format, acknowledged.Load())
		}
	}
}
