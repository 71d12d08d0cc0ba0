package describe

import (
	"fmt"
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

func TestBytesAreTextOnlyOnATerminal(t *testing.T) {
	for key, want := range map[string]string{
		"tenant 7":  `'tenant 7'`,
		"müller/東京": `'müller/東京'`,
		`it's "a\n`: `'it''s "a\n'`,
		"0x61":      `'0x61'`,
		"":          `''`,
		"a\n":       "0x610a",
		"\x1b[2J":   "0x1b5b324a",
		"\u009b":    "0xc29b",
		"\u202e":    "0xe280ae",
		"a\xff":     "0x61ff",
	} {
		rule := &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Range{Range: &metasrvpb.RangeRule{
			Columns: []string{"key"}, Bounds: []*metasrvpb.RangeBound{{Values: []*metasrvpb.Value{partition.Bytes([]byte(key)).Proto()}}},
		}}}
		if got := Partition(rule, nil, true); got != "key < "+want {
			t.Errorf("a terminal shows %q as %s, want %s", key, got, want)
		}
		if got := Partition(rule, nil, false); got != fmt.Sprintf("key < 0x%x", key) {
			t.Errorf("a pipe gets %q as %s", key, got)
		}
	}
}

func TestLiterals(t *testing.T) {
	for sql, want := range map[string]string{
		`x'6d'`:                  `'m'`,
		`(x'6d27', 5, x'00')`:    `('m''', 5, x'00')`,
		`('6d', 'x''6d''')`:      `('6d', 'x''6d''')`,
		`x >= x'6d' AND y < 'x'`: `x >= 'm' AND y < 'x'`,
	} {
		if got := Literals(sql, true); got != want {
			t.Errorf("a terminal shows %s as %s, want %s", sql, got, want)
		}
		if got := Literals(sql, false); got != sql {
			t.Errorf("a pipe gets %s as %s", sql, got)
		}
	}
}
