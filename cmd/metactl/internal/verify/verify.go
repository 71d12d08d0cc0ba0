// Package verify runs metactl region verify, and prints its results.
package verify

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	pollInterval = 250 * time.Millisecond
	// startTime is how long VerifyRegions may wait for the region leaders.
	startTime = 10 * time.Second

	pending    = metasrvpb.RegionVerification_RESULT_PENDING
	equal      = metasrvpb.RegionVerification_RESULT_EQUAL
	different  = metasrvpb.RegionVerification_RESULT_DIFFERENT
	incomplete = metasrvpb.RegionVerification_RESULT_INCOMPLETE
)

// Run verifies regions in batches.
type Run struct {
	Cluster metasrvpb.ClusterClient
	// Parallel is the size of a batch. Wait limits its hashes, and Timeout limits each request.
	Parallel      int
	Wait, Timeout time.Duration
}

// Regions returns the results of the finished batches, even if a later one fails.
func (r Run) Regions(ctx context.Context, ids []uint64) (*metasrvpb.VerifyRegionsResponse, error) {
	all := &metasrvpb.VerifyRegionsResponse{}
	for batch := range slices.Chunk(slices.Compact(slices.Sorted(slices.Values(ids))), r.Parallel) {
		limited, cancel := context.WithTimeout(ctx, r.Timeout+startTime)
		started, err := r.Cluster.VerifyRegions(limited, &metasrvpb.VerifyRegionsRequest{RegionIds: batch})
		cancel()
		if err != nil {
			return all, err
		}
		regions, err := r.await(ctx, started.Regions)
		if err != nil {
			return all, err
		}
		all.Header, all.Regions = started.Header, append(all.Regions, regions...)
	}
	return all, nil
}

// await polls until no region is pending, or r.Wait has passed.
func (r Run) await(ctx context.Context, regions []*metasrvpb.RegionVerification) ([]*metasrvpb.RegionVerification, error) {
	for began := time.Now(); count(regions, pending) > 0 && time.Since(began) < r.Wait; {
		if !sleep.For(ctx, pollInterval) {
			return nil, ctx.Err()
		}
		limited, cancel := context.WithTimeout(ctx, r.Timeout)
		checked, err := r.Cluster.CheckVerification(limited, &metasrvpb.CheckVerificationRequest{Regions: regions})
		cancel()
		if err != nil {
			return nil, err
		}
		regions = checked.Regions
	}
	return regions, nil
}

func count(regions []*metasrvpb.RegionVerification, result metasrvpb.RegionVerification_Result) (n int) {
	for _, v := range regions {
		if v.Result == result {
			n++
		}
	}
	return n
}

// Err returns nil if the replicas of each region are equal.
func Err(regions []*metasrvpb.RegionVerification) error {
	if n := count(regions, different); n > 0 {
		return fmt.Errorf("replicas differ in %d of %d regions. How to rebuild them: metactl status", n, len(regions))
	}
	if n := len(regions) - count(regions, equal); n > 0 {
		return fmt.Errorf("not all replicas were compared in %d of %d regions", n, len(regions))
	}
	return nil
}

// Print prints one row for each region.
func Print(w *output.Printer, regions []*metasrvpb.RegionVerification) {
	names := map[metasrvpb.RegionVerification_Result]string{pending: "pending", equal: "equal", different: "different", incomplete: "incomplete"}
	g := output.NewGrid(w, "REGION", "RESULT", "COMPARED NODES", "DETAILS")
	for _, v := range regions {
		var compared, details []string
		for _, r := range v.Replicas {
			if r.Sum == "" {
				details = append(details, cmp.Or(r.Error, fmt.Sprintf("node %d is still hashing", r.NodeId)))
				continue
			}
			compared = append(compared, metasrv.NodeID(r.NodeId).String())
			if r.Differs {
				details = append(details, fmt.Sprintf("node %d differs", r.NodeId))
			}
		}
		g.Row(metasrv.RegionID(v.RegionId).String(), names[v.Result],
			cmp.Or(strings.Join(compared, ","), "-"), cmp.Or(v.Error, strings.Join(details, "; "), "-"))
	}
	g.Flush()
}
