package frontend_test

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/snappy"
	"google.golang.org/protobuf/encoding/protowire"
)

func protoField(number protowire.Number, parts ...[]byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), slices.Concat(parts...))
}

// promSeries encodes a TimeSeries with labels of the form "a=1,b=2".
func promSeries(labels string, fields ...[]byte) []byte {
	for label := range strings.SplitSeq(labels, ",") {
		name, value, _ := strings.Cut(label, "=")
		fields = append(fields, protoField(1, protoField(1, []byte(name)), protoField(2, []byte(value))))
	}
	return protoField(1, fields...)
}

func promSample(unixMs int64, value float64) []byte {
	return protoField(2, protowire.AppendFixed64([]byte{0x09}, math.Float64bits(value)), protowire.AppendVarint([]byte{0x10}, uint64(unixMs)))
}

// remoteWrite sends a WriteRequest, and checks the status and a part of the response.
func (s *system) remoteWrite(query string, status int, part string, fields ...[]byte) {
	s.t.Helper()
	resp, err := http.Post(s.http+"/api/v1/write"+query, "application/x-protobuf", bytes.NewReader(snappy.Encode(nil, slices.Concat(fields...))))
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	if text, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != status || !strings.Contains(string(text), part) {
		s.t.Errorf("got %d %s, %v; want %d %s", resp.StatusCode, text, err, status, part)
	}
}

func TestRemoteWriteValues(t *testing.T) {
	s := start(t, 2)
	for i, value := range []float64{math.NaN(), math.Float64frombits(0x7ff0000000000002), math.Inf(1), math.Inf(-1), math.Copysign(0, -1), 0.1} {
		before, after := promSeries("__name__=up,job=a", promSample(int64(i), 7)), promSeries("job=a,absent=,__name__=up", promSample(int64(i), value))
		s.remoteWrite("", 204, "", before)
		s.remoteWrite("", 204, "", before, after)
	}
	metadata, exemplar := protoField(3), promSeries("__name__=up", protoField(3))
	s.remoteWrite("", 204, "", metadata, exemplar)
	s.expect("SELECT value, special FROM prometheus ORDER BY ts", "NULL|NaN\nNULL|stale\nNULL|+Inf\nNULL|-Inf\n0|-0\n0.1|NULL")
	s.expect("SELECT metric, series, job, MICROSECOND(ts) FROM prometheus WHERE value > 0", "up|b72f9e7b999e0f4f0ba115ae0d28feb6|a|5000")
	s.expect("SELECT job, DATE_FORMAT(ts, '%H:%i') AS minute, AVG(value) FROM prometheus WHERE metric = 'up' GROUP BY job, minute", "a|00:00|0.05")
	s.exec("ALTER TABLE prometheus COMMENT 'ttl=30d'")
}

func TestRemoteWriteLabels(t *testing.T) {
	s, one := start(t, 2), promSample(1, 1)
	s.exec("CREATE DATABASE d")
	for _, labels := range []string{"job=a", "Job=a", "job=b,Job=c,^Job=d,value=e,ts=f,TS=g,é.x=h", "job=" + strings.Repeat("x", 65535)} {
		s.remoteWrite("?db=d&table=t", 204, "", promSeries(labels, one))
	}
	s.expect("SELECT LENGTH(job), `^Job` FROM d.t ORDER BY job", "NULL|a\n1|NULL\n1|c\n65535|NULL")
	s.expect("SELECT `%5e^Job`, `value^`, `ts^`, `^T^S`, `%c3%a9.x`, value FROM d.t WHERE job = 'b'", "d|e|f|g|h|1")
}

func TestRemoteWriteRefusals(t *testing.T) {
	s, one := start(t, 2), promSample(1, 1)
	invalid := map[string][]byte{
		"native histograms":                 promSeries("a=1", protoField(4)),
		"given twice":                       promSeries("a=1,a=2", one),
		"no labels":                         promSeries("a=", one),
		"no name":                           promSeries("=1", one),
		"not UTF-8":                         promSeries("a=\xff", one),
		"too long":                          promSeries("a="+strings.Repeat("x", 65536), one),
		"bytes of labels":                   promSeries("a="+strings.Repeat("x", 1<<20), one),
		"at most 255":                       promSeries(strings.Repeat("x", 256)+"=1", one),
		`dropped=1, first at metric "late"`: promSeries("__name__=late", promSample(math.MaxInt64, 1)),
	}
	for reason, series := range invalid {
		s.remoteWrite("", 400, reason, series, promSeries("__name__=valid,a="+reason[:7], one))
	}
	s.remoteWrite("?db=missing", 404, "database not found", promSeries("a=1", one))
	s.remoteWrite("?table=a/b", 400, "table", promSeries("a=1", one))
	s.remoteWrite("", 413, "max_samples_per_send", promSeries("a="+strings.Repeat("x", 60_000), bytes.Repeat(one, 1000)))
	s.expect("SELECT metric, COUNT(*) FROM prometheus GROUP BY metric", fmt.Sprint("valid|", len(invalid)))
}
