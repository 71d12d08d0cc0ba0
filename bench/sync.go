package main

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"
)

// syncSamples is the number of simulated commits that measureSyncFloor times.
const syncSamples = 200

// measureSyncFloor returns the median time that the disk needs for one commit, without any server.
// In a commit, each member overwrites and syncs a page of its own file, syncs times in a row.
func measureSyncFloor(ctx context.Context, dir string, syncs int) (time.Duration, error) {
	var took [clusterSize][]time.Duration
	var errs [clusterSize]error
	var members sync.WaitGroup
	for i := range clusterSize {
		members.Go(func() { took[i], errs[i] = timeSyncs(ctx, dir, syncs) })
	}
	members.Wait()
	if err := errors.Join(errs[:]...); err != nil {
		return 0, err
	}
	median, _ := medianAndWorst(slices.Concat(took[:]...))
	return median, nil
}

// timeSyncs returns the duration of each simulated commit of one member.
func timeSyncs(ctx context.Context, dir string, syncs int) (took []time.Duration, err error) {
	f, err := os.OpenFile(filepath.Join(dir, "sync-"+rand.Text()), os.O_CREATE|os.O_WRONLY|syscall.O_DSYNC, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	page := make([]byte, os.Getpagesize())
	for len(took) < syncSamples && ctx.Err() == nil {
		began := time.Now()
		for i := range syncs {
			if _, err := f.WriteAt(page, int64(i*len(page))); err != nil {
				return nil, err
			}
		}
		took = append(took, time.Since(began))
	}
	return took, ctx.Err()
}
