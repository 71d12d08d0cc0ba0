package prometheustest

import (
	"cmp"
	"database/sql"
	"fmt"
	"math"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"
	"unique"
)

const staleBits = 0x7ff0000000000002

type sampleKey struct {
	labels unique.Handle[string]
	unixNs int64
}

// samples holds the bits of each value.
type samples map[sampleKey]uint64

func (s samples) add(t *testing.T, labels map[string]string, at time.Time, bits uint64) {
	key := sampleKey{unique.Make(fmt.Sprintf("%q", labels)), at.UnixNano()}
	if _, twice := s[key]; twice {
		t.Fatalf("%q has two samples at %s", labels, at)
	}
	s[key] = bits
}

// checkIn fails the test unless other has each sample of s.
func (s samples) checkIn(t *testing.T, name string, other samples) {
	wrong := 0
	for key, want := range s {
		if got, found := other[key]; !found || got != want {
			if wrong++; wrong <= 5 {
				t.Errorf("%s: %s at %d: found=%t with %#x, want %#x", name, key.labels.Value(), key.unixNs, found, got, want)
			}
		}
	}
	t.Logf("%d of %d samples are missing or different in %s", wrong, len(s), name)
}

// storedSamples reads the table as the README describes it.
func storedSamples(t *testing.T, db *sql.DB) samples {
	rows, err := db.Query("SELECT * FROM prometheus")
	check(t, err)
	defer rows.Close()
	columns, err := rows.Columns()
	check(t, err)
	values, into := make([]sql.NullString, len(columns)), make([]any, len(columns))
	for i := range values {
		into[i] = &values[i]
	}
	all := samples{}
	for rows.Next() {
		check(t, rows.Scan(into...))
		labels, fixed := map[string]string{}, map[string]string{}
		for i, column := range columns {
			switch column {
			case "ts", "metric", "series", "value", "special":
				fixed[column] = values[i].String
			default:
				if values[i].Valid {
					name, err := url.PathUnescape(strings.ReplaceAll(column, "^", ""))
					check(t, err)
					labels[name] = values[i].String
				}
			}
		}
		labels["__name__"] = fixed["metric"]
		at, err := time.Parse(time.DateTime, fixed["ts"])
		check(t, err)
		all.add(t, labels, at, parseValue(t, cmp.Or(fixed["special"], fixed["value"])))
	}
	check(t, rows.Err())
	return all
}

func parseValue(t *testing.T, text string) uint64 {
	if text == "stale" {
		return staleBits
	}
	f, err := strconv.ParseFloat(text, 64)
	check(t, err)
	return math.Float64bits(f)
}
