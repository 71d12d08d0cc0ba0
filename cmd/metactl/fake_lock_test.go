package main

import (
	"context"
	"fmt"
	"strconv"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// fakeLocks has five locks. Each response has at most two of them.
type fakeLocks struct {
	metasrvpb.UnimplementedLockServer
	*fakeMember
}

func (f fakeLocks) ListLocks(_ context.Context, r *metasrvpb.ListLocksRequest) (*metasrvpb.ListLocksResponse, error) {
	if err := f.refuse(r.Header); err != nil {
		return nil, err
	}
	resp := &metasrvpb.ListLocksResponse{Header: f.header()}
	next, _ := strconv.Atoi(r.PageToken)
	for ; next < 5 && len(resp.Names) < min(2, int(r.Limit)); next++ {
		resp.Names = append(resp.Names, &metasrvpb.NamedClaims{Name: fmt.Appendf(nil, "job-%d", next), Claims: []*metasrvpb.HolderClaim{
			{Holder: 7, HolderName: "worker", FencingToken: uint64(100 + next), TtlMs: 10_000, AgeMs: 61_000},
		}})
	}
	if next < 5 {
		resp.More, resp.NextPageToken = true, strconv.Itoa(next)
	}
	return resp, nil
}
