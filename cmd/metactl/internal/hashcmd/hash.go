// Package hashcmd implements "metactl hash", which compares the states of the members.
package hashcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/probe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// New returns the command "metactl hash".
func New(env *ctl.Env) *cobra.Command {
	return &cobra.Command{
		Use: "hash", Args: usage.NoArgs(),
		Short: "Compare the state of every member by its hash",
		Long: `Asks all members for the hashes of their states, and compares them at the latest index that all have in common. If there
is none, it takes the index that most have. Members compare their states every 10 s by themselves. A member ends if a
majority has another state.

Fails if two members of the same release differ, or if a member doesn't respond or can't be compared yet.`,
		Example: "  metactl hash",
		RunE:    func(cmd *cobra.Command, _ []string) error { return compareHashes(cmd.Context(), env) },
	}
}

// hashRetryPause lets followers apply the latest entry.
const hashRetryPause = 300 * time.Millisecond

// hashResult holds the state hashes that one member reported.
type hashResult struct {
	probe.Result
	hashes *metasrvpb.HashResponse
}

func compareHashes(ctx context.Context, env *ctl.Env) error {
	ctx, cancel := context.WithTimeout(ctx, env.Timeout)
	defer cancel()
	if err := probe.DialAny(ctx, env.Endpoints); err != nil {
		return err
	}
	probeCtx, cancelProbe := context.WithTimeout(ctx, env.Timeout/2)
	defer cancelProbe()
	members := env.Prober().Cluster(probeCtx).Results
	results := fetchHashes(ctx, env, members)
	c := hashesAtCommonIndex(results)
	allResponded := !slices.ContainsFunc(results, func(r hashResult) bool { return r.Err != nil })
	if allResponded && slices.Contains(c.hashes, nil) { // even an idle cluster writes, such as events
		time.Sleep(min(hashRetryPause, env.Timeout/10))
		results = fetchHashes(ctx, env, members)
		c = hashesAtCommonIndex(results)
	}
	if err := showHashes(env, results, c); err != nil {
		return err
	}
	if faults := hashProblems(results, c); len(faults) > 0 {
		return &failure.UnhealthyError{Problems: faults}
	}
	return nil
}

func fetchHashes(ctx context.Context, env *ctl.Env, members []probe.Result) []hashResult {
	results := make([]hashResult, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		results[i].Result = m
		if m.Err == nil {
			wg.Go(func() { results[i].hashes, results[i].Err = fetchHash(ctx, env, m.Endpoint) })
		}
	}
	wg.Wait()
	return results
}

func fetchHash(ctx context.Context, env *ctl.Env, endpoint string) (*metasrvpb.HashResponse, error) {
	conn, err := env.Connect(endpoint)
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
		case a.Err != nil:
			faults = append(faults, a.FailureMessage())
		case len(a.hashesByIndex()) == 0:
			faults = append(faults, fmt.Sprintf("%s was not compared, because it has no state yet: "+
				"it waits until it is added to the cluster and has received the state", a.ID))
		case c.hashes[i] == nil:
			apart = append(apart, a.ID)
		default:
			build := a.hashes.GetBuild()
			j, seen := first[build]
			if !seen {
				first[build] = i
			} else if *c.hashes[i] != *c.hashes[j] {
				faults = append(faults, fmt.Sprintf("%s and %s have different states at index %d. Keep their data folders, and read their logs",
					results[j].ID, a.ID, c.index))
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

func showHashes(env *ctl.Env, results []hashResult, c hashComparison) error {
	if env.Format == output.FormatJSON {
		return printHashJSON(env, results, c)
	}
	return env.Out.PrintBuffered(func(w *output.Printer) {
		g := output.NewGrid(w, "MEMBER", "ENDPOINT", "INDEX", "HASH", "COMPARED", "BUILD")
		for i, m := range results {
			if m.Err != nil {
				g.Row(m.ID, m.Endpoint, "no response", "", "", "")
				continue
			}
			index, hash := output.EmptyCell, output.EmptyCell
			if c.hashes[i] != nil {
				index, hash = output.Number(c.index), fmt.Sprintf("%016x", *c.hashes[i])
			}
			g.Row(m.ID, m.Endpoint, index, hash, output.Number(m.hashes.GetComparedIndex()), m.hashes.GetBuild())
		}
		g.Flush()
	})
}

func printHashJSON(env *ctl.Env, results []hashResult, c hashComparison) error {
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
		line := member{Endpoint: m.Endpoint, Member: m.ID, Error: probe.ErrorReason(m.Err)}
		if m.Err == nil {
			line.Build = m.hashes.GetBuild()
		}
		if c.hashes[i] != nil {
			line.Hash = fmt.Sprintf("%016x", *c.hashes[i])
		}
		doc.Members = append(doc.Members, line)
	}
	return output.WriteJSON(env.Out, doc)
}
