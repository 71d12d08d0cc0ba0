package catalog_test

import (
	"testing"

	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

func TestThroughputInAStoredTable(t *testing.T) {
	both := map[string]string{"comment": "x", "rcu_per_second": "500", "wcu_per_second": "20"}
	for _, test := range []struct {
		name    string
		state   metasrvpb.TableState
		options map[string]string
		want    catalog.Throughput
	}{
		{"public", metasrvpb.TableState_TABLE_STATE_PUBLIC, both, catalog.Throughput{RCUs: 500, WCUs: 20}},
		{"being created", metasrvpb.TableState_TABLE_STATE_CREATING, both, catalog.Throughput{RCUs: 500, WCUs: 20}},
		{"dropped", metasrvpb.TableState_TABLE_STATE_DROPPING, both, catalog.Throughput{}},
		{"nothing reserved", metasrvpb.TableState_TABLE_STATE_PUBLIC, map[string]string{"comment": "cu_per_second"}, catalog.Throughput{}},
		{"not checked in its time", metasrvpb.TableState_TABLE_STATE_PUBLIC, map[string]string{"rcu_per_second": "many", "wcu_per_second": "20"}, catalog.Throughput{WCUs: 20}},
	} {
		record := &storagepb.TableRecord{Id: 1024, State: test.state, Schema: schema(), TableInfo: []byte("x")}
		record.Schema.Options = test.options
		if got := catalog.ThroughputIn(state.Encode(record)); got != test.want {
			t.Errorf("%s: %+v, want %+v", test.name, got, test.want)
		}
	}
	if got := (catalog.Throughput{RCUs: 10, WCUs: 1}).PerRegion(3); got != (catalog.Throughput{RCUs: 4, WCUs: 1}) {
		t.Errorf("each of 3 regions reserves %+v", got)
	}
}

// A table from a time in which options weren't checked must stay alterable. Its new schema repeats
// the options.
func TestInvalidThroughputCanStay(t *testing.T) {
	record := &storagepb.TableRecord{Id: 1024, State: metasrvpb.TableState_TABLE_STATE_PUBLIC, Schema: schema()}
	record.Schema.Options = map[string]string{"wcu_per_second": "5k"}
	stored := state.Encode(record)
	for _, test := range []struct {
		name    string
		options map[string]string
		want    catalog.Throughput
		field   string // of the error
	}{
		{"the same", map[string]string{"wcu_per_second": "5k", "rcu_per_second": "7"}, catalog.Throughput{RCUs: 7}, ""},
		{"corrected", map[string]string{"wcu_per_second": "5000"}, catalog.Throughput{WCUs: 5000}, ""},
		{"removed", nil, catalog.Throughput{}, ""},
		{"another invalid value", map[string]string{"wcu_per_second": "6k"}, catalog.Throughput{}, "options[wcu_per_second]"},
		{"another option", map[string]string{"rcu_per_second": "5k"}, catalog.Throughput{}, "options[rcu_per_second]"},
	} {
		t.Run(test.name, func(t *testing.T) {
			got, err := catalog.ThroughputForAlter("options", test.options, stored)
			checkField(t, err, test.field)
			if got != test.want {
				t.Errorf("the table reserves %+v, want %+v", got, test.want)
			}
			s := schema()
			s.Options = test.options
			checkField(t, catalog.ValidateAlteredSchema("schema", s), "")
		})
	}
}

// Releases store any value under the name of a limit. Such a table must stay alterable.
func TestUncheckedLimitsCanStay(t *testing.T) {
	record := &storagepb.TableRecord{Id: 1024, State: metasrvpb.TableState_TABLE_STATE_PUBLIC, Schema: schema()}
	options := map[string]string{"max_rcu_per_second": "5k", "max_wcu_per_second": "5", "wcu_per_second": "20"}
	record.Schema.Options = options
	stored, view := state.Encode(record), newCluster(t).View()
	if got := catalog.LimitsIn(stored); got != (catalog.Throughput{WCUs: 5}) {
		t.Errorf("the limits are %+v", got)
	}
	checkField(t, catalog.CheckOptions(view, options, stored), "")
	checkField(t, catalog.CheckOptions(view, nil, stored), "")
	options["max_rcu_per_second"] = "6k"
	checkField(t, catalog.CheckOptions(view, options, stored), "schema.options[max_rcu_per_second]")
}
