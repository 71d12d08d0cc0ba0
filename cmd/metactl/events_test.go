package main

import (
	"context"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ListEvents has three events, of which each response has at most two. A fourth one happens when a
// caller follows the log.
func (m *fakeMember) ListEvents(_ context.Context, r *metasrvpb.ListEventsRequest) (*metasrvpb.ListEventsResponse, error) {
	if err := m.refuse(r.Header); err != nil {
		return nil, err
	}
	const info, failure = metasrvpb.EventSeverity_EVENT_SEVERITY_INFO, metasrvpb.EventSeverity_EVENT_SEVERITY_ERROR
	all := []*metasrvpb.Event{
		{Id: 4, Kind: "node_returned", Severity: info, Message: "node 2 returned after 12s", NodeIds: []uint64{2}},
		{Id: 3, Kind: "node_down", Severity: failure, Message: "node 2 went down", NodeIds: []uint64{2}},
		{Id: 2, Kind: "maintenance_began", Severity: info, Message: "maintenance mode began", Reason: "iSCSI swap"},
		{Id: 1, Kind: "table_created", Severity: info, Message: "table greptime.public.cpu was created"},
	}
	if r.AfterId == 0 {
		all = all[1:]
	}
	resp := &metasrvpb.ListEventsResponse{Header: m.header(), LastId: all[0].Id}
	next, _ := strconv.Atoi(r.PageToken)
	for ; next < len(all) && len(resp.Events) < min(2, int(r.Limit)); next++ {
		e := all[next]
		if e.TimeMs = fakeCreated + int64(e.Id)*1000; e.Id > r.AfterId && (r.NodeId == 0 || slices.Contains(e.NodeIds, r.NodeId)) {
			resp.Events = append(resp.Events, e)
		}
	}
	if next < len(all) {
		resp.NextPageToken = strconv.Itoa(next)
	}
	return resp, nil
}

func TestFollowPrintsEachEventOnceAndOutlastsAnOutage(t *testing.T) {
	c := startCluster(t, "healthy")
	defer c.stop()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var lines strings.Builder
	var env *ctl.Env
	beginOutage := func() {
		c.stop()
		env.Timeout = time.Millisecond
	}
	streams := ctl.Streams{
		In: strings.NewReader(""), Out: io.MultiWriter(&lines, &lineWriter{prefix: `{"id":"4"`, after: beginOutage}),
		Err: &lineWriter{prefix: "waiting for metasrv", after: interrupt},
	}
	env = ctltest.NewEnv(streams)
	code := run(ctx, env, []string{"events", "--follow", "-o", "json", "--endpoints", c.members[0].addr}, os.Getenv)
	if got := strings.Count(lines.String(), "\n"); code != 0 || got != 4 || ctx.Err() == nil {
		t.Errorf("exit code %d after these lines, want 0 after four lines and a warning:\n%s", code, &lines)
	}
}
