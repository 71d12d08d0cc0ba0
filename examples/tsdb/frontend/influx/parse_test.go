package influx

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/influxdata/line-protocol/v2/lineprotocol"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

func parse(t *testing.T, body []byte) (all []point, dropped droppedLines) {
	t.Helper()
	s := source{body: body, unit: precision{lineprotocol.Nanosecond, 1}, now: time.Unix(0, 7), reservation: new(cluster.Cluster).Reserve(), parsed: func() {}}
	if err := s.Each(func(p point) error {
		p.Values = slices.Clone(p.Values)
		all = append(all, p)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return all, s.dropped
}

func TestEachLineIsStoredOrDropped(t *testing.T) {
	for body, want := range map[string]string{
		"a free_3.5\"=1\nb v=2\nc v=3":        "abc, 0 dropped",
		"a v=1\"\nb v=2\nc s=\"x\"":           "bc, 1 dropped",
		"a s=\"open\nb v=2\nc v=3":            "bc, 1 dropped",
		"a s=\"open\nb v=2\nc s=\"x\ny\"":     "bc, 1 dropped",
		"a s=\"open\nb s=\" x\"\nc v=3":       "bc, 1 dropped",
		"a s=\"open\nb s=\",x=1\"\nc v=3":     "bc, 1 dropped",
		"a s=\"open\nb s=\",x\",v=1\nc v=3":   "bc, 1 dropped",
		"a s=\"C:\\\"\nb,t=3\" v=2\nc v=3":    "bc, 1 dropped",
		"a s=\"\nphantom v=1\n\",v=1x\nb v=2": "b, 1 dropped",
		"a,t=x\\\nb v=2":                      "b, 1 dropped",
		"a p=1,P=2\nb p=1,p=2":                "b, 1 dropped",
		"# comment\ra v=1\r":                  "a, 0 dropped",
		"# comment\ra v=1\rb v=2\r":           ", 1 dropped",
		"a s=\"x\r\ny\" 1\r\nb v=2\r\n":       "ab, 0 dropped",
	} {
		points, dropped := parse(t, []byte(body))
		var tables strings.Builder
		for _, p := range points {
			tables.WriteString(p.Table)
		}
		if got := fmt.Sprintf("%s, %d dropped", &tables, dropped.count); got != want {
			t.Errorf("%q: %s, want %s", body, got, want)
		}
	}
}

// FuzzWrite checks that no text fails a request, or costs the line after it.
func FuzzWrite(f *testing.F) {
	f.Add("m,a=b v=1,s=\"x\" 1\nM,s=y V=2i,a=\"b\" 1\nm s=\"")
	f.Fuzz(func(t *testing.T, text string) {
		store := newQuickStore()
		got := call(store, "/write", text+"\nlast_line v=1")
		if got.Code >= http.StatusInternalServerError || store.written == 0 || store.tables[store.Name("public", "last_line")] == nil {
			t.Errorf("%d rows: %d %s", store.written, got.Code, got.Body)
		}
	})
}

func FuzzQuery(f *testing.F) {
	f.Add(`CREATE DATABASE "a\"b" WITH DURATION 7d;`)
	f.Add("SHOW DATABASES")
	f.Fuzz(func(t *testing.T, query string) {
		got := call(newQuickStore(), "/query?q="+url.QueryEscape(query), "")
		if got.Code >= http.StatusInternalServerError || !json.Valid(got.Body.Bytes()) {
			t.Errorf("%d %s", got.Code, got.Body)
		}
	})
}

// FuzzParse compares the points that parse reads line by line with the points that the library's
// decoder reads from the whole body.
func FuzzParse(f *testing.F) {
	for _, s := range []string{
		"m v=1", "# x\n\nm,a=b v=1,w=\"a\nb\" 5\n", `m\ n,a\,b=c\=d v="\"x" 1`, "m v=1i\r\nm v=t 3", "m,a=\"b v=1 1\nn v=2",
		"m v=\"open", "m,a=b\\\nc v=1", "m v=1 1 x", " m v=1", "#\"\nm v=1",
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if bytes.ContainsAny(body, "\t\r#") {
			return // the decoder may refuse characters in blank lines and comments
		}
		points, dropped := parse(t, body)
		if dropped.count > 0 {
			return // the decoder stops at an invalid line
		}
		d := lineprotocol.NewDecoderWithBytes(append([]byte{}, body...))
		n := 0
		for ; d.Next(); n++ {
			m, err := d.Measurement()
			if err != nil {
				t.Fatalf("point %d of %q is accepted: %v", n, body, err)
			}
			if n >= len(points) || points[n].Table != string(m) {
				t.Fatalf("%q: point %d is of %q", body, n, m)
			}
			at, err := d.Time(lineprotocol.Nanosecond, time.Unix(0, 7))
			if err != nil || !at.Equal(points[n].Time) {
				t.Fatalf("%q: point %d at %s, not %s: %v", body, n, points[n].Time, at, err)
			}
		}
		if n != len(points) {
			t.Fatalf("%q: %d points, the decoder reads %d", body, len(points), n)
		}
	})
}

// TestBackslashesInStrings checks that strings keep the same backslashes as in InfluxDB.
func TestBackslashesInStrings(t *testing.T) {
	for line, want := range map[string]string{
		`m v="C:\new\table"`:     `C:\new\table`,
		`m v="C:\\new"`:          `C:\new`,
		`m v="say \"\r\""`:       `say "\r"`,
		`m v="\\\""`:             `\"`,
		`m,t=a\ b v="\x y=\z" 1`: `\x y=\z`,
		`m\"x v="\t"`:            `\t`,
	} {
		points, dropped := parse(t, []byte(line))
		if err := dropped.err(0); err != nil || len(points) != 1 {
			t.Errorf("%s: %v", line, err)
			continue
		}
		if values := points[0].Values; values[len(values)-1].Value != want {
			t.Errorf("%s is %q, want %q", line, values[len(values)-1].Value, want)
		}
	}
}
