package influx

import (
	"bytes"
	"testing"
	"time"

	"github.com/influxdata/line-protocol/v2/lineprotocol"
)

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
		points, dropped := parse(body, precision{lineprotocol.Nanosecond, 1}, time.Unix(0, 7))
		if len(dropped.lines) > 0 {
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
		points, dropped := parse([]byte(line), precision{lineprotocol.Nanosecond, 1}, time.Unix(0, 7))
		if err := dropped.err(); err != nil || len(points) != 1 {
			t.Errorf("%s: %v", line, err)
			continue
		}
		if values := points[0].Values; values[len(values)-1].Value != want {
			t.Errorf("%s is %q, want %q", line, values[len(values)-1].Value, want)
		}
	}
}
