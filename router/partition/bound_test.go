package partition_test

import (
	"errors"
	"math"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

func TestParseBound(t *testing.T) {
	for _, tc := range []struct {
		text, wrong string
		want        partition.Value
	}{
		{"true", "yes", partition.Bool(true)},
		{"-7", "7.5", partition.Int64(-7)},
		{"18446744073709551615", "-1", partition.Uint64(math.MaxUint64)},
		{"1e3", "NaN", partition.Float64(1000)},
		{"1970-01-01 00:01", "1970-01-01 00", partition.Timestamp(60e9)},
		{"1970-01-02", "9999-01-01", partition.Timestamp(86400e9)},
		{"1970-01-01 00:00:01.5", "1700000000", partition.Timestamp(15e8)},
		{"1970-01-01T01:00:01+01:00", "noon", partition.Timestamp(1e9)},
	} {
		schema := &metasrvpb.TableSchema{Columns: []*metasrvpb.Column{{Name: "c", Type: tc.want.Type()}}}
		parse := func(text string) (*metasrvpb.RangeBound, error) {
			return partition.ParseBound("at", []*metasrvpb.Value{partition.String(text).Proto()}, []string{"c"}, schema)
		}
		if got, err := parse(tc.text); err != nil || !proto.Equal(got.Values[0], tc.want.Proto()) {
			t.Errorf("%q gives %v, %v; want %s", tc.text, got, err, tc.want)
		}
		if got, err := parse(tc.wrong); !errors.Is(err, metasrv.ErrInvalidArgument) {
			t.Errorf("%q gives %v, %v", tc.wrong, got, err)
		} else if strings.Contains(err.Error(), "Write a time") != (tc.want.Type() == metasrvpb.DataType_DATA_TYPE_TIMESTAMP) {
			t.Errorf("%q gives the wrong hint: %v", tc.wrong, err)
		}
	}
}
