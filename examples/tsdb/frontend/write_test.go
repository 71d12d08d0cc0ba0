package frontend_test

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
)

// TestLineProtocol writes to tables that were created with SQL, and to new tables.
func TestLineProtocol(t *testing.T) {
	s := start(t, 2)
	s.exec(createMetrics)
	for _, c := range []struct {
		query, body string
		status      int
		says        string
	}{
		{"?db=public", "metrics,host=alpha cpu=1.5,n=3i,up=true,note=\"a \\\"b\\\"\" 1704067200000000001\n" +
			"metrics,host=zulu cpu=2 1704067200000000002\n", 204, ""},
		{"?precision=s", "# comment\n\nmetrics,host=mike cpu=3 1704067201", 204, ""},
		{"?precision=ms", "metrics,host=mike cpu=4 1704067202000", 204, ""},
		{"?precision=us", "metrics,host=mike cpu=5 1704067203000000", 204, ""},
		// Points whose times differ by nanoseconds are separate rows, even within one microsecond.
		{"?db=public", "metrics,host=nano n=1i 1704067204000000001\nmetrics,host=nano n=2i 1704067204000000999", 204, ""},
		// Points with the same primary key in one request become one row.
		{"?db=public", "metrics,host=one n=1i 1704067205000000000\nmetrics,host=one cpu=2 1704067205000000000", 204, ""},
		{"?db=public", "cpu,host=a,zone=z usage=1.5,count=2i,big=18446744073709551615u,ok=t,msg=\"two\nlines\" 5\ncpu,host=b usage=2 6", 204, ""},

		{"?db=nothing", "m v=1 1", 404, "database not found"},
		{"?precision=m", "hours,u=m v=1 60", 204, ""},
		{"?precision=h", "hours,u=h v=1 1", 204, ""},
		{"?precision=d", "m v=1 1", 400, "precision"},
		{"?db=public", "", 204, ""},
		{"?db=public", "# nothing\n\n", 204, ""},
		// Invalid lines are skipped and named. The other lines are stored.
		{"?db=public", "metrics,host=part cpu=1 1704067300000000000\nmetrics,host=part cpu 2", 400, `"line":2`},
		{"?db=public", "cpu,host=c msg=\"two\nlines\" 7\ncpu,host=c usage=\"x\" 8", 400, `"line":3`},
		{"?db=public", "metrics,host=part n=1i 1704067301000000000\nmetrics,host=part new=1,n=1.5 1704067302000000000", 400, "partial write: line 2:"},
		{"?db=public", "twice v=1,w=2,v=3 5", 204, ""},
		{"?db=public", "metrics,host=x new=1 1704067200000000000", 204, ""},
		{"?db=public", "metrics,host=x n=1.5 1704067200000000000", 400, "bigint"},
		{"?db=public", "metrics,host=x n=9223372036854775808u 1704067200000000000", 400, "out of the range"},
		{"?db=public", "metrics,host=x up=1i 1704067200000000000", 400, "tinyint(1)"},
		{"?db=public", "metrics,host=x note=\"" + strings.Repeat("x", 21) + "\" 1704067200000000000", 400, "too long"},
		{"?db=public", "metrics,host=x cpu=9007199254740993i 1704067200000000000", 400, "lose digits"},
		{"?db=public", "metrics,host=x cpu=1 -5", 400, "outside"},
		{"?db=public", "metrics,host=x ts=1i 1704067200000000000", 400, "time of points"},
		{"?db=public", "metrics,host=x,host=y cpu=1 1704067200000000000", 400, "twice"},
		{"?db=public", "new,a=b a=1 5", 400, "twice"},
		{"?db=public", "mixed,a=b v=1 5\nmixed v=1i 6", 204, ""},
		{"?db=public", "mixed,a=b v=1 5\nmixed v=\"x\" 6", 400, `"line":2`},
		{"?db=public", "wide " + manyFields(1000) + " 5", 400, "1000 columns"},
		{"?db=public", "new ts=1 5", 400, `\"ts\"`},
		{"?db=public", "a/b v=1 5", 400, "'/'"},
	} {
		status, text := s.post(c.query, c.body)
		if status != c.status || !strings.Contains(text, c.says) {
			t.Errorf("%s %q:\n%d %s, want %d and %s", c.query, c.body, status, text, c.status, c.says)
		}
	}
	for _, c := range []struct{ query, want string }{
		{"SELECT ts, host, cpu, n, up, note FROM metrics WHERE host IN ('alpha', 'zulu', 'mike', 'one') ORDER BY ts, host",
			`2024-01-01 00:00:00|alpha|1.5|3|1|a "b"` + "\n2024-01-01 00:00:00|zulu|2|NULL|NULL|NULL\n" +
				"2024-01-01 00:00:01|mike|3|NULL|NULL|NULL\n2024-01-01 00:00:02|mike|4|NULL|NULL|NULL\n" +
				"2024-01-01 00:00:03|mike|5|NULL|NULL|NULL\n2024-01-01 00:00:05|one|2|1|NULL|NULL"},
		{"SELECT count(*), sum(n) FROM metrics WHERE ts = '2024-01-01 00:00:04'", "2|3"},
		{"SELECT ts, cpu, n FROM metrics WHERE host = 'part' ORDER BY ts", "2024-01-01 00:01:40|1|NULL\n2024-01-01 00:01:41|NULL|1"},
		{"SELECT ts, u FROM hours ORDER BY u", "1970-01-01 01:00:00|h\n1970-01-01 01:00:00|m"},
		{"SELECT v, w FROM twice", "3|2"},
		{"SELECT * FROM cpu WHERE host <> 'c' ORDER BY ts", "1970-01-01 00:00:00|a|z|18446744073709551615|2|two\nlines|1|1.5\n" +
			"1970-01-01 00:00:00|b||NULL|NULL|NULL|NULL|2"},
		{"SHOW TABLES", "cpu\nhours\nmetrics\nmixed\ntwice"},
	} {
		if got := s.query(c.query); got != c.want {
			t.Errorf("%s:\n%s\nwant\n%s", c.query, got, c.want)
		}
	}
	// INSERT … SELECT can't distinguish rows whose times differ by nanoseconds, so it must fail.
	s.exec("CREATE TABLE copied (ts DATETIME(6), host VARCHAR(64), n BIGINT, PRIMARY KEY (host, ts))")
	if _, err := s.db.Exec("INSERT INTO copied SELECT ts, host, n FROM metrics WHERE host = 'nano'"); err == nil ||
		!strings.Contains(err.Error(), "1062") {
		t.Errorf("copy that loses a row: %v", err)
	}
}

// manyFields returns the given number of fields.
func manyFields(count int) string {
	fields := make([]string, count)
	for i := range fields {
		fields[i] = fmt.Sprintf("f%d=1", i)
	}
	return strings.Join(fields, ",")
}

// TestOtherPathsOfInfluxDB checks the requests that clients of InfluxDB 1 and 2 send before they
// write. It also checks writes by clients of InfluxDB 2.
func TestOtherPathsOfInfluxDB(t *testing.T) {
	s := start(t, 1)
	for _, c := range []struct {
		method, path, body string
		status             int
		says               string
	}{
		{"GET", "/ping", "", 204, ""},
		{"POST", "/query?q=" + url.QueryEscape(`CREATE DATABASE "telegraf"`), "", 200, `"statement_id":0}`},
		{"POST", "/query?q=" + url.QueryEscape(`CREATE DATABASE Telegraf WITH DURATION 7d`), "", 200, `"statement_id":0,"messages":[{"level":"warning","text":"WITH`},
		{"GET", "/query?q=" + url.QueryEscape(`SHOW DATABASES`), "", 200, `["telegraf"]`},
		{"GET", "/query?q=" + url.QueryEscape(`SELECT * FROM cpu`), "", 400, "SQL"},
		{"POST", "/api/v2/write?org=o&bucket=telegraf/autogen&precision=s", "cpu v=1 5", 204, ""},
		{"POST", "/api/v2/write?org=o&bucket=TELEGRAF", "cpu v=1 5\ncpu 6", 400, `"code":"invalid","message":"partial write`},
		{"POST", "/api/v2/write?org=o&bucket=nothing", "cpu v=1 5", 404, `"code":"not found"`},
	} {
		request, err := http.NewRequest(c.method, s.http+c.path, strings.NewReader(c.body))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		text, _ := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if resp.StatusCode != c.status || !strings.Contains(string(text), c.says) {
			t.Errorf("%s %s: %d %s, want %d and %s", c.method, c.path, resp.StatusCode, text, c.status, c.says)
		}
	}
	if got := s.query("SELECT count(*) FROM telegraf.cpu"); got != "2" {
		t.Errorf("%s rows are stored, want 2", got)
	}
}

// TestLetterCaseWithinABody checks measurements in one request whose names differ only in letter
// case. They become one new table. Points with the same tags and time become one row.
func TestLetterCaseWithinABody(t *testing.T) {
	s := start(t, 1)
	for range 5 {
		if status, text := s.post("?db=public", "Mem,host=a used=1 5\nmem,host=a free=2 5\nMEM,host=b free=3 6"); status != http.StatusNoContent {
			t.Errorf("the write: %d %s", status, text)
		}
		if tables := s.query("SHOW TABLES"); tables != "Mem" {
			t.Fatalf("the tables are %q, want Mem alone", tables)
		}
		if got := s.query("SELECT host, used, free FROM Mem ORDER BY host"); got != "a|1|2\nb|NULL|3" {
			t.Errorf("Mem has\n%s", got)
		}
		s.exec("DROP TABLE Mem")
	}
}

// TestLetterCase checks that SQL and line protocol ignore letter case in names.
func TestLetterCase(t *testing.T) {
	s := start(t, 1)
	s.exec("CREATE TABLE Disk (ts DATETIME(6) PRIMARY KEY, used DOUBLE)")
	if status, text := s.post("?db=PUBLIC", "disk used=1 5"); status != http.StatusNoContent {
		t.Errorf("a write to disk: %d %s", status, text)
	}
	if got := s.query("SELECT used FROM DISK"); got != "1" {
		t.Errorf("DISK has %q, want the row that was written to disk", got)
	}
	if _, err := s.db.Exec("CREATE TABLE disk (ts DATETIME(6) PRIMARY KEY)"); err == nil || !strings.Contains(err.Error(), "1050") {
		t.Errorf("a table disk beside Disk: %v, want error 1050", err)
	}
	if _, err := s.db.Exec("CREATE DATABASE Public"); err == nil || !strings.Contains(err.Error(), "1007") {
		t.Errorf("a database Public beside public: %v, want error 1007", err)
	}
	s.exec("DROP TABLE DISK")
	if got := s.query("SHOW TABLES"); got != "" {
		t.Errorf("after DROP TABLE DISK there are %q", got)
	}
}

func TestBodies(t *testing.T) {
	s := start(t, 1)
	var zipped bytes.Buffer
	z := gzip.NewWriter(&zipped)
	fmt.Fprint(z, "z v=1 5")
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	large := strings.NewReader(strings.Repeat("m v=1 5\n", 5<<20))
	var bomb bytes.Buffer
	z = gzip.NewWriter(&bomb)
	if _, err := io.Copy(z, large); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		body     []byte
		encoding string
		want     int
	}{
		"gzip":      {zipped.Bytes(), "gzip", 204},
		"no gzip":   {[]byte("z v=1 5"), "gzip", 400},
		"cut gzip":  {zipped.Bytes()[:zipped.Len()-9], "gzip", 400},
		"zip bomb":  {bomb.Bytes(), "gzip", 413},
		"encoding":  {[]byte("z v=1 5"), "br", 415},
		"too large": {bytes.Repeat([]byte("#\n"), 17<<20), "", 413},
	} {
		request, err := http.NewRequest(http.MethodPost, s.http+"/write?db=public", bytes.NewReader(c.body))
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Content-Encoding", c.encoding)
		resp, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		text, _ := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if resp.StatusCode != c.want {
			t.Errorf("%s: %d %s, want %d", name, resp.StatusCode, text, c.want)
		}
	}
	resp, err := http.Get(s.http + "/write")
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusMethodNotAllowed {
		t.Errorf("GET /write: %d", resp.StatusCode)
	}
	if resp, err = http.Get(s.http + "/health"); err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Errorf("GET /health: %d", resp.StatusCode)
	}
}

// TestConcurrentFirstPoints checks many clients that write the first points of a measurement at the
// same time.
func TestConcurrentFirstPoints(t *testing.T) {
	s := start(t, 2)
	var clients sync.WaitGroup
	for i := range 8 {
		clients.Go(func() {
			resp, err := http.Post(s.http+"/write", "text/plain", strings.NewReader(fmt.Sprintf("m,c=%d v=%di 7", i, i)))
			if err != nil {
				t.Error(err)
				return
			}
			defer resp.Body.Close()
			if text, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusNoContent {
				t.Errorf("client %d: %d %s", i, resp.StatusCode, text)
			}
		})
	}
	clients.Wait()
	if got := s.query("SELECT count(*), sum(v) FROM m"); got != "8|28" {
		t.Errorf("stored %s", got)
	}
}
