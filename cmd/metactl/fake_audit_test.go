package main

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// fakeAudit has four calls. Each response has at most two of them.
type fakeAudit struct {
	metasrvpb.UnimplementedAuditServer
	*fakeMember
}

func (f fakeAudit) ListCalls(_ context.Context, r *metasrvpb.ListCallsRequest) (*metasrvpb.ListCallsResponse, error) {
	if err := f.refuse(r.Header); err != nil {
		return nil, err
	}
	call := func(id uint64, who string, role metasrvpb.Role, method, object, outcome string) *metasrvpb.AuditedCall {
		ms := fakeCreated + int64(id)*1000
		return &metasrvpb.AuditedCall{
			Id: id, TimeMs: ms, FirstMs: ms, Who: who, Role: role, Proof: metasrvpb.Proof_PROOF_TOKEN, Address: "10.0.0.7",
			Method: method, Object: object, Outcome: outcome, Member: "m1", Count: 1,
		}
	}
	all := []*metasrvpb.AuditedCall{
		call(9, "ann", metasrvpb.Role_ROLE_OPERATOR, "Cluster/StartProcedure", "drain node 1", "OK"),
		call(8, "", 0, "Cluster/ListNodes", "", "UNAUTHENTICATED"),
		call(5, "frontend-1", metasrvpb.Role_ROLE_FRONTEND, "Router/Delete", "table greptime.public.cpu", "OK"),
		call(4, "ann", metasrvpb.Role_ROLE_OPERATOR, "Cluster/CancelProcedure", "procedure 7", "PROCEDURE_NOT_FOUND"),
	}
	all[0].Reason, all[1].Proof, all[1].Count = "new disk", 0, 41
	resp := &metasrvpb.ListCallsResponse{Header: f.header()}
	next, _ := strconv.Atoi(r.PageToken)
	for ; next < len(all) && (r.Limit == 0 || len(resp.Calls) < min(2, int(r.Limit))); next++ {
		if c := all[next]; c.TimeMs >= r.SinceMs && (r.Who == "" || c.Who == r.Who) && strings.Contains(c.Object, r.Object) {
			resp.Calls = append(resp.Calls, c)
		}
	}
	if next < len(all) {
		resp.NextPageToken = strconv.Itoa(next)
	}
	return resp, nil
}

func TestParseSince(t *testing.T) {
	now := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	for s, want := range map[string]string{
		"2h": "2026-01-31T10:00:00Z", "90m": "2026-01-31T10:30:00Z", "7d": "2026-01-24T12:00:00Z", "2026-01-02": "2026-01-02T00:00:00Z",
		"2026-01-02T03:04": "2026-01-02T03:04:00Z", "2026-01-02 03:04:05Z": "2026-01-02T03:04:05Z", "2026-01-02T03:04:05+02:00": "2026-01-02T01:04:05Z",
	} {
		got, err := parse.Since(s, now)
		if text := time.UnixMilli(got).UTC().Format(time.RFC3339); err != nil || text != want {
			t.Errorf("%s is %s, %v; want %s", s, text, err, want)
		}
	}
	for _, s := range []string{"yesterday", "-2h", "d", "5", "2026-13-01"} {
		if _, err := parse.Since(s, now); err == nil || !strings.Contains(err.Error(), "it can be how long ago") {
			t.Errorf("%q is refused with %v", s, err)
		}
	}
}
