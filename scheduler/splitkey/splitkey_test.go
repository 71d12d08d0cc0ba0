package splitkey

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

func TestChoice(t *testing.T) {
	number := func(n int) key { return key{partition.Int64(int64(n))} }
	// mostly returns k for nine of ten rows, and scattered keys for the others.
	mostly := func(k key) func(int) key {
		return func(n int) key {
			if n%10 == 0 {
				return number(n * 37 % 100)
			}
			return k
		}
	}
	for name, tt := range map[string]struct {
		key            func(n int) key
		rows           int
		modulus        uint32
		timeIndex      string
		byLoad, byRows string
	}{
		"even":          {key: func(n int) key { return number(n * 37 % 100) }, rows: 100, byLoad: "at 50", byRows: "at 50"},
		"two keys":      {key: func(n int) key { return number(n % 2) }, rows: 100, byLoad: "at 1", byRows: "at 1"},
		"hot key":       {key: mostly(number(25)), rows: 100, byLoad: "has 90 % of its load", byRows: "at 30"},
		"one key":       {key: func(int) key { return number(1) }, rows: 100, byLoad: "100 % of its load", byRows: "the k 1 has 100 % of its data"},
		"rising":        {key: number, rows: 100, byLoad: "only rises", byRows: "at 50"},
		"time":          {key: func(n int) key { return number(n % 2) }, rows: 100, timeIndex: "k", byLoad: "only rises", byRows: "at 1"},
		"rising, hash":  {key: number, rows: 100, modulus: 1, byLoad: "doubles", byRows: "doubles"},
		"hot key, hash": {key: mostly(number(25)), rows: 100, modulus: 1, byLoad: "has 90 %", byRows: "doubles"},
		"empty":         {byLoad: "too few", byRows: "empty"},
		"scans":         {key: mostly(nil), rows: 100, byLoad: "scans", byRows: "at 50"},
		"NULL":          {key: mostly(key{partition.Null()}), rows: 100, byLoad: "has 90 %", byRows: "at 0"},
		"wrong type":    {key: mostly(key{partition.Bool(true)}), rows: 100, byLoad: "invalid key", byRows: "invalid key"},
		"wrong length":  {key: mostly(make(key, 2)), rows: 100, byLoad: "invalid key", byRows: "invalid key"},
	} {
		r := Region{Columns: []string{"k"}, Modulus: tt.modulus, Schema: &metasrvpb.TableSchema{
			TimeIndex: tt.timeIndex, Columns: []*metasrvpb.Column{{Name: "k", Type: metasrvpb.DataType_DATA_TYPE_INT64}},
		}}
		keys := make([]*metasrvpb.RangeBound, tt.rows)
		for n := range keys {
			keys[n] = &metasrvpb.RangeBound{}
			for _, v := range tt.key(n) {
				keys[n].Values = append(keys[n].Values, v.Proto())
			}
		}
		byLoad, byRows := describe(r.ByLoad(&metasrvpb.KeySample{Requested: keys, Requests: uint64(tt.rows)})), describe(r.ByRows(&metasrvpb.KeySample{Stored: keys}, 0))
		if !strings.Contains(byLoad, tt.byLoad) || !strings.Contains(byRows, tt.byRows) {
			t.Errorf("%s: by load %q, by rows %q; want %q and %q", name, byLoad, byRows, tt.byLoad, tt.byRows)
		}
	}
}

func describe(at *metasrvpb.RangeBound, err error) string {
	switch {
	case err != nil:
		return err.Error()
	case at == nil:
		return "doubles"
	}
	return fmt.Sprint("at ", at.Values[0].GetInt64Value())
}

var bytesRegion = Region{Columns: []string{"k"}, Schema: &metasrvpb.TableSchema{
	Columns: []*metasrvpb.Column{{Name: "k", Type: metasrvpb.DataType_DATA_TYPE_BYTES}},
}}

func sampleOf(keys []string) *metasrvpb.KeySample {
	sample := &metasrvpb.KeySample{}
	for _, k := range keys {
		sample.Stored = append(sample.Stored, &metasrvpb.RangeBound{Values: []*metasrvpb.Value{partition.Bytes([]byte(k)).Proto()}})
	}
	return sample
}

func TestDominantKeyIsNamed(t *testing.T) {
	for key, want := range map[string]string{
		"it's":                    "the k 'it''s' has 100 %",
		"\x1b[2J":                 "the k x'1b5b324a' has 100 %",
		strings.Repeat("ü", 2000): "the k '" + strings.Repeat("ü", maxShownRunes-1) + "... has 100 %",
	} {
		_, err := bytesRegion.ByRows(sampleOf([]string{key}), MinShare)
		if !errors.Is(err, ErrDominantKey) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

// Wherever a key with over half of the data lies, its region is split at most twice.
func TestSplitsAroundALargeKeyEnd(t *testing.T) {
	for _, modulus := range []uint32{0, 1} {
		for _, small := range []int{0, 10, 150, 240} {
			for position := 0; position <= small; position += 10 {
				large := fmt.Sprintf("%03d", position)
				keys := slices.Repeat([]string{large}, 500-small)
				for i := range small {
					keys = append(keys, fmt.Sprintf("%03d+", i))
				}
				r := bytesRegion
				r.Modulus = modulus
				splits, err := splitWhilePossible(r, keys, large)
				if splits > 2 || !strings.Contains(err.Error(), "'"+large+"'") {
					t.Errorf("modulus %d, key %d of %d: %d splits end with: %v", modulus, position, small, splits, err)
				}
			}
		}
	}
}

// splitWhilePossible splits the region of the key large until that is refused.
func splitWhilePossible(r Region, keys []string, large string) (splits int, refusal error) {
	for ; ; splits++ {
		at, err := r.ByRows(sampleOf(keys), MinShare)
		if err != nil {
			return splits, err
		}
		rule, _ := r.doubled()
		half := func(k string) bool {
			if r.Modulus == 0 {
				return k >= string(at.Values[0].GetBytesValue())
			}
			p, _ := rule.Find(partition.Bytes([]byte(k)))
			return p >= int(r.Modulus)
		}
		keys = slices.DeleteFunc(keys, func(k string) bool { return half(k) != half(large) })
		r.Modulus *= 2
	}
}

func TestLargeKeysInOneHashHalf(t *testing.T) {
	r := bytesRegion
	r.Modulus = 1
	// Two of any three keys are in the same half.
	for _, pair := range [][]string{{"a", "b"}, {"a", "c"}, {"b", "c"}} {
		if _, err := r.ByRows(sampleOf(pair), MinShare); errors.Is(err, ErrDominantKey) {
			return
		}
	}
	t.Error("no key was named")
}
