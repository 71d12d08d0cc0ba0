package monitor

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/metasrv/metasrv/certs/certstest"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm"
)

func membersAt(addrs ...string) (members []raftfsm.Member) {
	for i, addr := range addrs {
		members = append(members, raftfsm.Member{Record: &storagepb.MemberRecord{Id: string(rune('a' + i)), GrpcAddr: addr}})
	}
	return members
}

func TestMembersOnLoopback(t *testing.T) {
	for name, test := range map[string]struct{ addrs, want []string }{
		"grpc-addr was forgotten": {[]string{"127.0.0.1:3002", "127.0.0.1:3002", "127.0.0.1:3002"}, []string{"a", "b", "c"}},
		"on two members":          {[]string{"localhost:3002", "10.0.0.2:3002", "localhost:3002"}, []string{"a", "c"}},
		"all on one machine":      {[]string{"127.0.0.1:3002", "127.0.0.1:3012", "127.0.0.1:3022"}, nil},
		"a load balancer":         {[]string{"10.0.0.9:3002", "10.0.0.9:3002", "10.0.0.9:3002"}, nil},
		"not published yet":       {[]string{"127.0.0.1:3002", "", ""}, nil},
	} {
		if got, _ := sharedLoopbackAddr(membersAt(test.addrs...)); !slices.Equal(got, test.want) {
			t.Errorf("%s: the members are %v, want %v", name, got, test.want)
		}
	}
}

// After a restore, an old id may be used again. The advice must not be to remove that member.
func TestMemberThatIsBackIsNotLost(t *testing.T) {
	if got := missingMemberIDs(&storagepb.MemberPlan{Lost: []string{"c", "b"}}, membersAt("a:1", "b:1")); !slices.Equal(got, []string{"c"}) {
		t.Errorf("lost are %v", got)
	}
}

// The metrics have the times of the certificates for both ports.
func TestMetricsOfCertificates(t *testing.T) {
	ca := certstest.New(t)
	c := certificateCollector{"client": certstest.Open(t, ca.Member("m1")), "peer": certstest.Open(t, ca.Member("m1"))}
	r := prometheus.NewRegistry()
	r.MustRegister(c)
	families, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]int64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			name := f.GetName()
			for _, l := range m.GetLabel() {
				name += " " + l.GetValue()
			}
			got[name] = int64(m.GetGauge().GetValue())
		}
	}
	for port, store := range c {
		own, cas := store.Validity()
		for name, want := range map[string]time.Time{
			"metasrv_certificate_not_before_timestamp_seconds member": own.From, "metasrv_certificate_not_after_timestamp_seconds member": own.Until,
			"metasrv_certificate_not_before_timestamp_seconds ca": cas.From, "metasrv_certificate_not_after_timestamp_seconds ca": cas.Until,
		} {
			if name = fmt.Sprintf("%s %s", name, port); want.IsZero() || got[name] != want.Unix() {
				t.Errorf("%s is %d, want %d", name, got[name], want.Unix())
			}
		}
	}
}
