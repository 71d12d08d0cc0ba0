package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (a *app) hashCommand() *cobra.Command {
	return &cobra.Command{
		Use: "hash", Args: noArgs(),
		Short: "Compare the state of every member by its hash",
		Long: `Asks all members for the hashes of their states, and compares them at the latest index that all have in common. If there
is none, it takes the index that most have. Members compare their states every 10 s by themselves. A member ends if a
majority has another state.

Fails if two members of the same release differ, or if a member doesn't respond or can't be compared yet.`,
		Example: "  metactl hash",
		RunE:    func(cmd *cobra.Command, _ []string) error { return a.compareHashes(cmd.Context()) },
	}
}

// hashRetryPause lets followers apply the latest entry.
const hashRetryPause = 300 * time.Millisecond

// hashResult holds the state hashes that one member reported.
type hashResult struct {
	probeResult
	hashes *metasrvpb.HashResponse
}

func (a *app) compareHashes(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	if err := dialAny(ctx, a.endpoints); err != nil {
		return err
	}
	probe, cancelProbe := context.WithTimeout(ctx, a.timeout/2)
	defer cancelProbe()
	members := a.probeCluster(probe).results
	results := a.fetchHashes(ctx, members)
	c := hashesAtCommonIndex(results)
	allResponded := !slices.ContainsFunc(results, func(r hashResult) bool { return r.err != nil })
	if allResponded && slices.Contains(c.hashes, nil) { // even an idle cluster writes, such as events
		time.Sleep(min(hashRetryPause, a.timeout/10))
		results = a.fetchHashes(ctx, members)
		c = hashesAtCommonIndex(results)
	}
	if err := a.showHashes(results, c); err != nil {
		return err
	}
	if faults := hashProblems(results, c); len(faults) > 0 {
		return &unhealthyError{problems: faults}
	}
	return nil
}

func (a *app) fetchHashes(ctx context.Context, members []probeResult) []hashResult {
	results := make([]hashResult, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		results[i].probeResult = m
		if m.err == nil {
			wg.Go(func() { results[i].hashes, results[i].err = a.fetchHash(ctx, m.endpoint) })
		}
	}
	wg.Wait()
	return results
}

func (a *app) fetchHash(ctx context.Context, endpoint string) (*metasrvpb.HashResponse, error) {
	conn, err := a.connect(endpoint)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return metasrvpb.NewMaintenanceClient(conn).Hash(ctx, &metasrvpb.HashRequest{})
}

// hashComparison holds the members' state hashes at one log index.
type hashComparison struct {
	// index is the compared log index, or 0 if no two members have a hash for the same index.
	index uint64
	// hashes holds one entry per member, in result order. An entry is nil if the member has no hash
	// at index.
	hashes []*uint64
}

// hashesAtCommonIndex collects the state hashes at the log index that the most members report,
// preferring the latest on a tie. So a member that is still joining, or just installed a snapshot,
// doesn't block the comparison of the rest.
func hashesAtCommonIndex(results []hashResult) hashComparison {
	having := map[uint64]int{}
	able := 0 // members with a state
	for _, a := range results {
		states := a.hashesByIndex()
		if len(states) > 0 {
			able++
		}
		for index := range states {
			having[index]++
		}
	}
	c := hashComparison{hashes: make([]*uint64, len(results))}
	for index, n := range having {
		if n > having[c.index] || n == having[c.index] && index > c.index {
			c.index = index
		}
	}
	if able > 1 && having[c.index] < 2 {
		c.index = 0
	}
	for i, a := range results {
		if hash, has := a.hashesByIndex()[c.index]; has {
			c.hashes[i] = &hash
		}
	}
	return c
}

// hashesByIndex returns the member's state hashes, keyed by log index.
func (a hashResult) hashesByIndex() map[uint64]uint64 {
	states := map[uint64]uint64{}
	for _, h := range append(a.hashes.GetEarlier(), a.hashes.GetPresent()) {
		if h.GetIndex() > 0 {
			states[h.GetIndex()] = h.GetHash()
		}
	}
	return states
}

func hashProblems(results []hashResult, c hashComparison) []string {
	var faults, apart []string
	first := map[string]int{}
	for i, a := range results {
		switch {
		case a.err != nil:
			faults = append(faults, a.failureMessage())
		case len(a.hashesByIndex()) == 0:
			faults = append(faults, fmt.Sprintf("%s was not compared, because it has no state yet: it waits until it is added to the cluster and has received the state", a.id))
		case c.hashes[i] == nil:
			apart = append(apart, a.id)
		default:
			build := a.hashes.GetBuild()
			j, seen := first[build]
			if !seen {
				first[build] = i
			} else if *c.hashes[i] != *c.hashes[j] {
				faults = append(faults, fmt.Sprintf("%s and %s have different states at index %d. Keep their data folders, and read their logs",
					results[j].id, a.id, c.index))
			}
		}
	}
	switch {
	case len(apart) > 0 && c.index == 0:
		faults = append(faults, fmt.Sprintf("%s have no index in common now; try again", strings.Join(apart, ", ")))
	case len(apart) > 0:
		faults = append(faults, fmt.Sprintf("%s was not compared: it has no state of index %d; try again", strings.Join(apart, ", "), c.index))
	}
	return faults
}

func (a *app) showHashes(results []hashResult, c hashComparison) error {
	if a.format == output.FormatJSON {
		return a.printHashJSON(results, c)
	}
	return a.out.PrintBuffered(func(w *output.Printer) {
		g := output.NewGrid(w, "MEMBER", "ENDPOINT", "INDEX", "HASH", "COMPARED", "BUILD")
		for i, m := range results {
			if m.err != nil {
				g.Row(m.id, m.endpoint, "no response", "", "", "")
				continue
			}
			index, hash := output.EmptyCell, output.EmptyCell
			if c.hashes[i] != nil {
				index, hash = output.Number(c.index), fmt.Sprintf("%016x", *c.hashes[i])
			}
			g.Row(m.id, m.endpoint, index, hash, output.Number(m.hashes.GetComparedIndex()), m.hashes.GetBuild())
		}
		g.Flush()
	})
}

func (a *app) printHashJSON(results []hashResult, c hashComparison) error {
	type member struct {
		Endpoint string `json:"endpoint"`
		Member   string `json:"member,omitempty"`
		Hash     string `json:"hash,omitempty"`
		Build    string `json:"build,omitempty"`
		Error    string `json:"error,omitempty"`
	}
	doc := struct {
		Index   uint64   `json:"index"`
		Members []member `json:"members"`
	}{Index: c.index, Members: []member{}}
	for i, m := range results {
		line := member{Endpoint: m.endpoint, Member: m.id, Error: errorReason(m.err)}
		if m.err == nil {
			line.Build = m.hashes.GetBuild()
		}
		if c.hashes[i] != nil {
			line.Hash = fmt.Sprintf("%016x", *c.hashes[i])
		}
		doc.Members = append(doc.Members, line)
	}
	return output.WriteJSON(a.out, doc)
}
