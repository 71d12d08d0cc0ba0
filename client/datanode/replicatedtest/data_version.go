package replicatedtest

import (
	"context"
	"errors"
	"fmt"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// HoldDataVersion keeps the data version from rising, as metactl data-version hold does. A datanode
// must have started before.
func (c *Cluster) HoldDataVersion() {
	c.t.Helper()
	c.do("hold the data version", c.forEachCohort(func(ctx context.Context, cohort *metasrvpb.Cohort) error {
		_, err := c.admin().HoldDataVersion(ctx, &metasrvpb.HoldDataVersionRequest{SharedStoreId: cohort.GetSharedStoreId(), Program: cohort.GetProgram()})
		return err
	}))
}

// ReleaseDataVersion lets the data version rise again. AwaitDataVersion waits for the rise.
func (c *Cluster) ReleaseDataVersion() {
	c.t.Helper()
	c.do("release the data version", c.forEachCohort(func(ctx context.Context, cohort *metasrvpb.Cohort) error {
		request := &metasrvpb.ReleaseDataVersionRequest{SharedStoreId: cohort.GetSharedStoreId(), Program: cohort.GetProgram()}
		_, err := c.admin().ReleaseDataVersion(ctx, request)
		return err
	}))
}

// AwaitDataVersion waits until the running datanodes log new writes with at least this version.
func (c *Cluster) AwaitDataVersion(version uint32) {
	c.t.Helper()
	action := fmt.Sprint("wait for data version ", version)
	c.await(action, c.forEachCohort(func(_ context.Context, cohort *metasrvpb.Cohort) error {
		if cohort.GetDataVersion() < version {
			return fmt.Errorf("metasrv has %v", cohort)
		}
		return nil
	}))
	// The response to the first heartbeat has the version, and precedes the second heartbeat.
	for range 2 {
		since := time.Now()
		for _, id := range c.runningNodes() {
			c.await(action, func(ctx context.Context) error { return c.checkReported(ctx, id, since) })
		}
	}
}

// forEachCohort returns a function that calls f for each group of datanodes with one data version.
func (c *Cluster) forEachCohort(f func(context.Context, *metasrvpb.Cohort) error) func(context.Context) error {
	return func(ctx context.Context) error {
		resp, err := c.admin().GetDataVersions(ctx, &metasrvpb.GetDataVersionsRequest{})
		if err == nil && len(resp.GetCohorts()) == 0 {
			return errors.New("no datanode has started")
		}
		for _, cohort := range resp.GetCohorts() {
			err = errors.Join(err, f(ctx, cohort))
		}
		return err
	}
}
