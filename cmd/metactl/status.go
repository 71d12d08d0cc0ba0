package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (a *app) statusCommand() *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "status", Args: noArgs(),
		Short: "Show the health of all members, and of the regions",
		Long: `Asks all members for their status, and begins with one verdict on the cluster:

  healthy      there is nothing to do (exit code 0)
  degraded     writes work, but something is broken or short of replicas (exit code 3)
  unavailable  no metasrv leader takes writes (exit code 4)

Then it names each problem, with the command that helps. Notices, such as old backups, leave the verdict as it is.
A non-voter that is missing or not ready is a problem, too. So is an endpoint whose member waits to be added.
The exit code is 1 if no member answers.

With --wait, it asks again until the cluster is healthy or the time is up. Then it shows the last status, with its exit code.

RCU/s and WCU/s are the load of all nodes, in read and write capacity units per second. One RCU is a read of up to 4 KB, and one
WCU is a write of up to 1 KB.`,
		Example: "  metactl status --endpoints 10.0.0.1:3002,10.0.0.2:3002",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if wait < 0 {
				return usagef("--wait is %v; it must not be negative", wait)
			}
			return a.status(cmd.Context(), wait)
		},
	}
	cmd.Flags().DurationVar(&wait, "wait", 0, "`DURATION` longest wait for a healthy cluster, such as 30s or 5m")
	return cmd
}

// unhealthyError lists the faults in a status that was shown.
type unhealthyError struct {
	faults []string
	// code is the exit code. 0 means exitFailed.
	code int
}

func (e *unhealthyError) Error() string { return strings.Join(e.faults, "\n         ") }

// statusInterval is the pause between two checks of status --wait.
const statusInterval = time.Second

// checkup is the result of one check of the cluster.
type checkup struct {
	verdict health.Verdict
	answers []answer
	// stats is nil if the totals are unknown.
	stats *metasrvpb.StatsResponse
}

// status shows the status as soon as the cluster is healthy, or after wait.
func (a *app) status(ctx context.Context, wait time.Duration) error {
	found, err := a.awaitHealth(ctx, wait)
	if err != nil {
		return err
	}
	if err := a.showStatus(found.verdict, found.answers, found.stats); err != nil {
		return err
	}
	switch found.verdict.State {
	case health.Healthy:
		return nil
	case health.Degraded:
		return &unhealthyError{faults: found.verdict.Problems, code: exitDegraded}
	}
	return &unhealthyError{faults: found.verdict.Problems, code: exitUnavailable}
}

// awaitHealth checks the cluster until it is healthy, or until wait has passed. It returns the
// result of the last check, which may end up to a.timeout later.
func (a *app) awaitHealth(ctx context.Context, wait time.Duration) (checkup, error) {
	end, said := time.Now().Add(wait), ""
	for {
		found, err := a.checkCluster(ctx)
		if ctx.Err() != nil {
			return checkup{}, ctx.Err() // the check was cut short, so its problems are not real
		}
		left := time.Until(end)
		if found.verdict.State == health.Healthy || left <= 0 {
			return found, err
		}
		// Only a new state is reported, because the times in the problems change with each check.
		state, first := "no member answers", ""
		un, unreachable := errors.AsType[*unreachableError](err)
		switch {
		case unreachable && len(un.answers) > 0 && un.answers[0].contact() == refusing:
			state, first = "a member refuses this caller", ": "+un.answers[0].describe()
		case err == nil:
			state = fmt.Sprintf("%s, %s", found.verdict.State, output.Plural(uint64(len(found.verdict.Problems)), "problem"))
			if len(found.verdict.Problems) > 0 {
				first = ": " + found.verdict.Problems[0]
			}
		}
		if state != said {
			a.err.Printf("waiting: %s%s\n", state, first)
			said = state
		}
		select {
		case <-ctx.Done():
			return checkup{}, ctx.Err()
		case <-time.After(min(left, statusInterval)):
		}
	}
}

// checkCluster asks all members once, and judges the cluster. It returns an error if no member
// answers.
func (a *app) checkCluster(ctx context.Context) (checkup, error) {
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	if err := reach(ctx, a.endpoints); err != nil {
		return checkup{}, err
	}
	// A member that hangs must leave enough time for the answers of the others.
	probe, cancelProbe := context.WithTimeout(ctx, a.timeout/2)
	defer cancelProbe()
	found := a.takeCensus(probe)
	answers, members := found.answers, found.members
	if !slices.ContainsFunc(answers, answer.inTime) {
		// The members may only need more time, so don't report an outage.
		return checkup{}, fmt.Errorf("no member answered: %w", context.DeadlineExceeded)
	}
	if nobody(answers) {
		// If no cluster was found, nothing is known about it, not even whether it has a leader.
		return checkup{}, &unreachableError{answers}
	}

	cluster := clusterOf(answers, members)
	cluster.Faults = append(found.faults, cluster.Faults...)
	if cluster.Leader != nil && len(members) == 0 {
		cluster.Faults = append(cluster.Faults, health.MembersUnread())
	}
	if cluster.Leader.GetLeaderReady() {
		err := a.connected(ctx, func(ctx context.Context, c *client.Client) (err error) {
			// This ignores --stale: only the metasrv leader knows which datanodes are silent.
			cluster.Stats, err = c.Cluster().Stats(ctx, &metasrvpb.StatsRequest{})
			return err
		})
		if err != nil {
			cluster.Faults = append(cluster.Faults, health.TotalsUnread(err))
		}
	}
	return checkup{health.Judge(cluster), answers, cluster.Stats}, nil
}

// clusterOf returns what the answers say about the cluster, without the totals. members are the
// known members.
func clusterOf(answers []answer, members []*metasrvpb.Member) health.Cluster {
	var c health.Cluster
	leader := leaderOf(answers)
	c.Faults = unanswered(answers, leader != nil)
	if leader != nil {
		c.Leader = leader.status
		c.Faults = append(c.Faults, unled(answers, leader)...)
	}
	if claims := claimed(answers); len(claims) > 0 {
		c.Faults = append(c.Faults, claims...)
	} else {
		// The address of a member is the right endpoint, whoever answers there: see misplaced.
		c.Faults = append(c.Faults, mixed(slices.DeleteFunc(slices.Clone(answers), func(a answer) bool {
			return a.foreign && len(owners(members, a.endpoint)) > 0
		}))...)
	}
	if leader == nil {
		c.Faults = append(c.Faults, leaderless(answers))
	}
	voters := map[string]bool{}
	for _, m := range members {
		voters[m.GetId()] = m.GetVoter()
		if slices.ContainsFunc(answers, func(a answer) bool { return a.err == nil && !a.foreign && a.id == m.GetId() }) {
			continue
		}
		c.Members = append(c.Members, health.Member{ID: m.GetId(), Voter: m.GetVoter(), NonVoter: !m.GetVoter()})
		if m.GetGrpcAddr() == "" && !health.Explains(c.Leader.GetProblems(), m.GetId()) { // so metactl could not ask it
			c.Faults = append(c.Faults, health.MemberUnknown(m.GetId()))
		}
	}
	for _, a := range answers {
		counted := slices.ContainsFunc(c.Members, func(m health.Member) bool { return m.ID == a.id }) // a copy has no second vote
		if a.err == nil && !a.foreign && !counted {
			votes, listed := voters[a.id]
			c.Members = append(c.Members, health.Member{ID: a.id, Voter: votes, NonVoter: listed && !votes, Status: a.status})
		}
	}
	return c
}

// nobody reports whether every endpoint is known not to be a working member.
func nobody(answers []answer) bool {
	return !slices.ContainsFunc(answers, func(a answer) bool { return a.err == nil || !a.inTime() })
}

// leaderOf returns the answer of the metasrv leader. If an old leader has not noticed its
// replacement yet, the highest term counts.
func leaderOf(answers []answer) *answer {
	var leader *answer
	for i, a := range answers {
		if a.err == nil && !a.foreign && a.role() == "leader" && (leader == nil || a.status.Term > leader.status.Term) {
			leader = &answers[i]
		}
	}
	return leader
}

// unanswered returns the problems of endpoints and members that don't answer. led says that there
// is a metasrv leader.
func unanswered(answers []answer, led bool) (faults []health.Problem) {
	var working []string
	for _, a := range answers {
		if a.err == nil {
			working = append(working, a.endpoint)
		}
	}
	for _, a := range answers {
		if a.err == nil {
			continue
		}
		switch {
		case led && health.IsAuthMissing(leaderOf(answers).status.GetProblems(), a.id): // the leader names it
		case a.id == "" && led:
			faults = append(faults, health.EndpointUnknown(a.failure(), working))
		case a.contact().speaks():
			faults = append(faults, health.CallerRefused(a.id, a.failure(), causeOf(a.err).refusal))
		case a.id == "":
			faults = append(faults, health.EndpointSilent(a.failure()))
		case a.heard && !a.inTime():
			faults = append(faults, health.ClientPortHangs(a.id, a.failure(), a.id == namedLeader(answers)))
		default:
			faults = append(faults, health.MemberUnreached(a.id, a.failure(), led))
		}
	}
	return faults
}

// leaderless says why no metasrv leader has answered.
func leaderless(answers []answer) health.Problem {
	running := slices.DeleteFunc(slices.Clone(answers), func(a answer) bool { return a.err != nil && !a.contact().speaks() })
	if namedLeader(answers) == "" && 2*len(running) > len(answers) && slices.ContainsFunc(answers, func(a answer) bool { return health.OnlyTLSFails(a.status) }) {
		return health.TLSPreventsElection()
	}
	if first := waitingMember(answers); first != nil {
		return health.Waiting(first.id, first.status.WaitsFor)
	}
	if wrong := withoutLeader(answers); wrong != noLeader {
		return health.LeaderUnreached(wrong)
	}
	return health.NoLeader()
}

// unled names the members that answer, but know no metasrv leader although there is one. The leader
// may dial them at a wrong address.
func unled(answers []answer, leader *answer) (faults []health.Problem) {
	cluster := leader.status.GetHeader().GetClusterId()
	for _, a := range answers {
		isMember := a.err == nil && a.status.GetWaitsFor() == "" && a.status.GetHeader().GetClusterId() == cluster
		if isMember && a.status.GetLeader().GetId() == "" && !health.Explains(slices.Concat(a.status.GetProblems(), leader.status.GetProblems()), a.id) {
			m := a.status.GetMember()
			faults = append(faults, health.MemberDeaf(m.GetId(), a.endpoint, m.GetRaftAddr(), leader.status.GetMember().GetId()))
		}
	}
	return faults
}

// claimed returns the reports of members that another cluster dials as its own. Their answers are
// from another cluster than the rest, although the endpoints are correct.
func claimed(answers []answer) (faults []health.Problem) {
	for _, a := range answers {
		if claim := a.status.GetClaimedBy(); claim != "" {
			faults = append(faults, health.MemberClaimed(claim))
		}
	}
	return faults
}

// mixed says which answer is from another cluster, or from another incarnation of the cluster, than
// the first one. A client with such endpoints would read from one cluster and write to the other.
func mixed(answers []answer) []health.Problem {
	var first *answer
	for i, a := range answers {
		switch h := a.status.GetHeader(); {
		case h.GetClusterId() == 0:
		case first == nil:
			first = &answers[i]
		case h.GetClusterId() != first.status.Header.GetClusterId():
			return []health.Problem{health.ClustersMixed(first.endpoint, first.status.Header.GetClusterId(), a.endpoint, h.GetClusterId())}
		case h.GetClusterIncarnation() != first.status.Header.GetClusterIncarnation():
			return []health.Problem{health.IncarnationsMixed(h.GetClusterId(), first.incarnation(), a.incarnation())}
		}
	}
	return nil
}

// incarnation returns the incarnation of the cluster that has given the answer.
func (a answer) incarnation() health.Incarnation {
	h := a.status.GetHeader()
	return health.Incarnation{Endpoint: a.endpoint, ID: h.GetClusterIncarnation(), Generation: h.GetClusterGeneration()}
}

func (a *app) showStatus(verdict health.Verdict, answers []answer, stats *metasrvpb.StatsResponse) error {
	if a.format == output.FormatJSON {
		return a.statusJSON(verdict, answers, stats)
	}
	var b strings.Builder
	w := output.NewPrinter(&b)
	w.Printf("%s\n\n", verdict)
	g := output.NewGrid(w, "MEMBER", "ENDPOINT", "ROLE", "TERM", "REVISION", "APPLIED", "FLUSHED", "IMAGE", "UPTIME", "VERSION")
	for _, a := range answers {
		if a.err != nil {
			g.Row(cmp.Or(a.id, "?"), a.endpoint, "no answer", "", "", "", "", "", "", "")
			continue
		}
		s := a.status
		role := a.role()
		if a.foreign {
			role = "other cluster"
		}
		g.Row(s.GetMember().GetId(), a.endpoint, role, output.Number(s.Term), output.Number(s.GetHeader().GetRevision()),
			output.Number(s.AppliedIndex), output.Number(s.FlushedIndex), output.Size(uint64(max(0, s.ImageBytes))),
			output.Duration(millis(s.UptimeMs)), s.GetMember().GetVersion())
	}
	g.Flush()
	w.Printf("\nleader  %s\n", leaderLine(answers))
	if stats != nil {
		w.Printf("nodes   %d live, %d suspect, %d down%s; %.0f RCU/s, %.0f WCU/s\n",
			stats.LiveNodes, stats.SuspectNodes, stats.DownNodes, unheard(stats), stats.RcusPerSecond, stats.WcusPerSecond)
		w.Printf("holds   %s, %s, %s, %s\n", output.Plural(stats.Catalogs, "catalog"), output.Plural(stats.Schemas, "schema"),
			output.Plural(stats.Tables, "table"), output.Plural(stats.Regions, "region"))
	}
	for _, notice := range verdict.Notices {
		w.Printf("notice  %s\n", notice)
	}
	return a.out.Raw(b.String())
}

// unheard returns the end of a count of nodes, if the member that answered has not heard some.
func unheard(stats *metasrvpb.StatsResponse) string {
	if stats.GetUnknownNodes() == 0 {
		return ""
	}
	return fmt.Sprintf(", %d not heard yet", stats.GetUnknownNodes())
}

func leaderLine(answers []answer) string {
	if leader := leaderOf(answers); leader != nil {
		return fmt.Sprintf("%s at %s, in term %d", leader.status.GetMember().GetId(), leader.endpoint, leader.status.Term)
	}
	if withoutLeader(answers) == noLeader {
		return "none"
	}
	return "not known"
}

func (a *app) statusJSON(verdict health.Verdict, answers []answer, stats *metasrvpb.StatsResponse) error {
	type member struct {
		Endpoint string          `json:"endpoint"`
		Member   string          `json:"member,omitempty"`
		Status   json.RawMessage `json:"status,omitempty"`
		Error    string          `json:"error,omitempty"`
	}
	doc := struct {
		Health  health.Verdict  `json:"health"`
		Members []member        `json:"members"`
		Stats   json.RawMessage `json:"stats,omitempty"`
	}{Health: verdict, Members: []member{}}
	for _, a := range answers {
		m := member{Endpoint: a.endpoint, Member: a.id, Error: why(a.err)}
		if a.err == nil {
			b, err := output.ToJSON(a.status)
			if err != nil {
				return err
			}
			m.Status = b
		}
		doc.Members = append(doc.Members, m)
	}
	if stats != nil {
		b, err := output.ToJSON(stats)
		if err != nil {
			return err
		}
		doc.Stats = b
	}
	return output.WriteJSON(a.out, doc)
}
