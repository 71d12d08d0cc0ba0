package replicated

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
)

// rowGroup is a number of keys with a common prefix, each with rows of the same size.
type rowGroup struct {
	prefix            string
	keys, rows, bytes int
}

// groupBackend is a backend that can only scan.
type groupBackend struct {
	backend
	groups []rowGroup
}

func (b groupBackend) scan(_, _ string, yield func(string, []byte) bool) error {
	for _, g := range b.groups {
		value := make([]byte, g.bytes)
		for i := range g.keys * g.rows {
			if !yield(fmt.Sprintf("%s%05d", g.prefix, i/g.rows), value) {
				return nil
			}
		}
	}
	return nil
}

func TestSampleIsWeightedByBytes(t *testing.T) {
	for name, tt := range map[string]struct {
		groups []rowGroup
		// percent is the part of the bytes that the keys with the prefix "m" have.
		percent int
	}{
		"equal rows":         {[]rowGroup{{"a", 5000, 1, 100}, {"m", 5000, 1, 100}}, 50},
		"few large rows":     {[]rowGroup{{"a", 300, 10, 100}, {"m", 12, 7, 1e6}}, 100},
		"a large row first":  {[]rowGroup{{"m", 1, 1, 3e6}, {"z", 1000, 1, 1000}}, 75},
		"a large row within": {[]rowGroup{{"a", 500, 1, 1000}, {"m", 1, 1, 1e6}, {"z", 500, 1, 1000}}, 50},
		"a large row last":   {[]rowGroup{{"a", 3000, 1, 1000}, {"m", 1, 1, 1e6}}, 25},
		"one empty row":      {[]rowGroup{{"m", 1, 1, 0}}, 100},
		"long keys":          {[]rowGroup{{"a", 1000, 1, 10_000}, {strings.Repeat("m", 100_000), 100, 1, 0}}, 50},
	} {
		t.Run(name, func(t *testing.T) {
			r := &replica{backend: groupBackend{groups: tt.groups}}
			rows, err := r.SampleRows(t.Context(), 0, nil, 512)
			if err != nil || len(rows) == 0 || len(rows) > 512 {
				t.Fatalf("the sample has %d rows: %v", len(rows), err)
			}
			found := 0
			for _, row := range rows {
				key := row[0].Text()
				if len(key) > 4<<10 {
					t.Fatalf("the sample keeps a key of %d bytes", len(key))
				}
				if key[0] == 'm' {
					found++
				}
			}
			if got := 100 * found / len(rows); got < tt.percent-2 || got > tt.percent+2 {
				t.Errorf("the keys have %d %% of the sample, want %d %%", got, tt.percent)
			}
		})
	}
}

func TestSampleEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	r := &replica{backend: groupBackend{groups: []rowGroup{{"a", 1e9, 1, 0}}}}
	if _, err := r.SampleRows(ctx, 0, nil, 512); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
