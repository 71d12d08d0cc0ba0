package server

import (
	"encoding/json"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/internal/health"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/moves"
	"github.com/metasrv/metasrv/server/internal/monitor"
)

// healthStatus asks a member for the health of the cluster. It follows redirects.
func (m *testMemberServer) healthStatus(t *testing.T) (status int, v health.Status) {
	t.Helper()
	r, err := http.Get("http://" + m.HTTPAddr() + monitor.HealthPath)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = r.Body.Close() }()
	if err := json.NewDecoder(r.Body).Decode(&v); err != nil {
		t.Fatal(err)
	}
	return r.StatusCode, v
}

// A follower sends callers to the metasrv leader. Without one, the cluster is unavailable.
func TestHealthStatusOfAFollower(t *testing.T) {
	leader, follower := startLeader(t), startMember(t)
	if status, v := follower.healthStatus(t); status != http.StatusServiceUnavailable || v.State != health.Unavailable ||
		len(v.Problems) != 1 || !strings.HasSuffix(v.Problems[0], "metasrv recover") {
		t.Errorf("without a metasrv leader: %d, %+v", status, v)
	}
	follower.node.follow(&storagepb.MemberRecord{Id: "m2", GrpcAddr: leader.GRPCAddr(), HttpAddr: leader.HTTPAddr()})
	if status, v := follower.healthStatus(t); status != http.StatusOK || v.State != health.Healthy {
		t.Errorf("of the metasrv leader: %d, %+v", status, v)
	}
}

// A member's status says why /readyz fails.
func TestStatusSaysWhyAMemberIsNotReady(t *testing.T) {
	m := startFollower(t)
	for age, want := range map[time.Duration]string{0: "", time.Minute: "its state was last known to be complete 1m0s ago"} {
		m.node.setAge(age)
		status, err := metasrvpb.NewClusterClient(m.conn).Status(timeout(t), &metasrvpb.StatusRequest{})
		if err != nil || !strings.HasPrefix(status.GetNotReady(), want) || (want == "") != (status.GetNotReady() == "") {
			t.Errorf("with a state of age %s: %q, %v; want %q", age, status.GetNotReady(), err, want)
		}
	}
}

// The metasrv leader names followers that aren't ready, or whose disks are full.
func TestHealthStatusNamesFollowers(t *testing.T) {
	for want, c := range map[string]struct {
		full     bool
		notReady string
	}{
		"the disk of member m2 is full. ":                {true, ""},
		"the disk of member m2 is full. Free":            {true, "its disk can't be written"},
		"member m2 is not ready: its state is old. Stop": {false, "its state is old"},
	} {
		m := startLeader(t)
		m.node.mu.Lock()
		m.node.otherFull, m.node.otherNotReady = c.full, c.notReady
		m.node.mu.Unlock()
		if status, v := m.healthStatus(t); status != http.StatusOK || v.State != health.Degraded || len(v.Problems) != 1 || !strings.HasPrefix(v.Problems[0], want) {
			t.Errorf("%d, %+v; want %q", status, v, want)
		}
	}
}

// A leader whose backups fail says so at once, and stays healthy.
func TestOldBackupsAreANotice(t *testing.T) {
	to := filepath.Join(t.TempDir(), "not-mounted")
	m := startLeader(t, func(c *Config) { c.Backups = Backups{To: to, Interval: time.Minute, Retain: 2} })
	eventually(t, "a backup has failed", func() bool { return len(m.monitor.Notices(time.Now())) == 1 })
	if _, v := m.healthStatus(t); v.State != health.Healthy || len(v.Notices) != 1 || !strings.Contains(v.Notices[0], "metactl backup list "+to) {
		t.Errorf("%+v", v)
	}
}

// A procedure that makes no progress is a notice, without any scrape of the metrics.
func TestStandingProcedureIsANotice(t *testing.T) {
	m := startLeader(t)
	eventually(t, "procedures are watched", func() bool { return m.monitor.Progress.Load() != nil })
	m.monitor.Progress.Store(&monitor.ProcedureProgress{Running: 1, LongestStall: moves.StalledProcedure{ProcedureID: 5, For: time.Hour}})
	if _, v := m.healthStatus(t); v.State != health.Healthy || len(v.Notices) != 1 || !strings.Contains(v.Notices[0], "metactl procedure get 5") {
		t.Errorf("%+v", v)
	}
}

// The metasrv leader names certificates that end, its own and those of other voters. Each one has
// one notice, although two ports use it, and the CA has one for all members.
func TestEndingCertificatesAreNotices(t *testing.T) {
	ca := certstest.New(t)
	store := certstest.Open(t, ca.Member("m1"))
	own, _ := store.Validity()
	m := startLeader(t)
	m.monitor.Certificates = map[string]*certs.Store{"client": store, "peer": store}
	if got := m.monitor.Notices(own.From); len(got) != 0 {
		t.Errorf("new certificates: %q", got)
	}
	late := own.Until.Add(-time.Second)
	other, authority := certstest.Open(t, ca.Member("m2")).Validity()
	ports := []string{"client", "peer"}
	m.node.mu.Lock()
	m.node.otherNotices = health.Texts([]health.Problem{health.CertificateExpires("m2", ports, other.Until), health.CAExpires(ports, authority.Until)})
	m.node.mu.Unlock()
	ending := health.Texts(m.monitor.Notices(late))
	if len(ending) != 3 || !strings.HasPrefix(ending[0], "the certificate of member m1 for its client and peer ports ends at ") ||
		!strings.Contains(ending[0], "metactl cert create-member m1 --renew") ||
		!strings.HasPrefix(ending[1], "the CA for the client and peer ports of the members ends at ") ||
		!strings.HasPrefix(ending[2], "the certificate of member m2 ") {
		t.Errorf("a second before the end: %q", ending)
	}
	if _, v := m.healthStatus(t); v.State != health.Healthy || !slices.Equal(v.Notices, m.node.otherNotices) {
		t.Errorf("%+v", v)
	}
}
