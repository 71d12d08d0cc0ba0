package splitkey

import (
	"fmt"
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
		"one key":       {key: func(int) key { return number(1) }, rows: 100, byLoad: "100 % of its load", byRows: "100 % of its rows"},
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
