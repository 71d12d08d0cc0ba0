package main

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/cmd/internal/cli"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

// advice says what an operator can do about an error, by the reason of the error.
var advice = map[string]string{
	metasrv.ErrCatalogNotFound.Reason: "List them with: metactl catalog list",
	metasrv.ErrSchemaNotFound.Reason:  "List them with: metactl schema list",
	metasrv.ErrTableNotFound.Reason: "List them with: metactl table list\n" +
		"The default catalog is greptime, and the default schema is public.",
	metasrv.ErrNodeNotFound.Reason:      "List them with: metactl node list",
	metasrv.ErrRegionNotFound.Reason:    "List them with: metactl region list",
	metasrv.ErrProcedureNotFound.Reason: "List them with: metactl procedure list --all",
	metasrv.ErrDecisionNotFound.Reason:  "List them with: metactl decision list",
	metasrv.ErrNodesNotHeard.Reason:     "A new metasrv leader waits for the heartbeats of its nodes. Try again in some seconds.",
	metasrv.ErrTokenNotFound.Reason:     "List them with: metactl token list",
	metasrv.ErrUnauthenticated.Reason:   "Name the file with your token: --token-file FILE or METACTL_TOKEN_FILE. An admin creates tokens with: metactl token create",
	metasrv.ErrMemberNotFound.Reason:    "List them with: metactl member list",
	metasrv.ErrOverloaded.Reason:        "Try again later.",
	metasrv.ErrOutcomeUnknown.Reason:    "Check whether the change was made before you try again.",
}

// ofTheCluster has the errors whose cause is the cluster rather than the request. For these errors,
// the answers of the endpoints help.
var ofTheCluster = []string{
	metasrv.ErrNotLeader.Reason, metasrv.ErrNotReady.Reason, metasrv.ErrOutcomeUnknown.Reason,
}

// explain returns an error in the words that a person needs in the middle of the night. It says
// what went wrong, what each endpoint answers, and what to do.
func (a *app) explain(ctx context.Context, err error) output.Text {
	if left, ok := errors.AsType[*unwatchedError](err); ok {
		why := output.Text("interrupted")
		if !interrupted(ctx, err) {
			why = a.explain(ctx, left.err)
		}
		return output.Textf("%s\nProcedure %d goes on. Wait for it: metactl procedure get %d --wait\n"+
			"Undo it: metactl procedure cancel %d", why, left.id, left.id, left.id)
	}
	if un, ok := errors.AsType[*unreachableError](err); ok {
		return explainUnreachable(un.answers)
	}
	if sick, ok := errors.AsType[*unhealthyError](err); ok {
		faults := make([]string, len(sick.faults))
		for i, fault := range sick.faults {
			faults[i] = cli.Plain(fault)
		}
		return output.Text((&unhealthyError{faults: faults}).Error())
	}
	if part, ok := errors.AsType[*output.IncompleteError](err); ok {
		if ctx.Err() != nil {
			return "interrupted: the list is not complete"
		}
		return output.Textf("the list is not complete, because its next page could not be read: %s", a.explain(ctx, part.Err))
	}
	if declined, ok := errors.AsType[*declinedError](err); ok {
		return output.Textf("%s", declined.msg)
	}
	if part, ok := errors.AsType[*endedEarlyError](err); ok {
		return output.Textf("%s", part)
	}
	if ofFiles(err) {
		return output.Lines(err.Error())
	}
	if interrupted(ctx, err) {
		return "interrupted: a change may have been made or not"
	}
	if s := status.Convert(err); s.Code() == codes.Unimplemented && strings.Contains(s.Message(), "unknown method") {
		return output.Textf("%s\nThe member runs an earlier release. Upgrade all members first.", s.Message())
	}
	domain, isDomain := errors.AsType[*metasrv.Error](err)
	inTime := !errors.Is(err, context.DeadlineExceeded)
	if isDomain && domain.Reason == metasrv.ErrTableNotFound.Reason {
		if near := a.nearTable(ctx); near != "" {
			return output.Textf("%s; did you mean %s?", inWords(domain), near)
		}
	}
	if isDomain && inTime && !slices.Contains(ofTheCluster, domain.Reason) {
		return withAdvice(output.Textf("%s", inWords(domain)), domain.Reason)
	}

	probe, cancel := context.WithTimeout(ctx, a.probeTimeout)
	defer cancel()
	answers := a.takeCensus(probe).answers
	if !slices.ContainsFunc(answers, func(a answer) bool { return a.err == nil }) {
		return explainUnreachable(answers)
	}
	if waitingMember(answers) != nil {
		return noLeader + " yet\n" + output.Text(strings.TrimSuffix(string(said(answers)), "\n"))
	}
	if leaderOf(answers) == nil {
		return output.Textf("%s\n%s%sUntil then, writes fail, and reads work only with --stale.",
			withoutLeader(answers), said(answers), adviceWithoutLeader(answers))
	}
	switch {
	case isDomain:
		return withAdvice(output.Textf("%s\n%s", because(domain, err), output.Text(strings.TrimSuffix(string(said(answers)), "\n"))), domain.Reason)
	case !inTime:
		return output.Textf("no answer within %v\n%sTry again with a longer --timeout.", a.timeout, said(answers))
	}
	return output.Textf("%v", err)
}

// These parts of an error text come from gRPC, and surround the message of a member or of the
// network.
var (
	rpcMethod     = regexp.MustCompile(`/metasrv\.v1\.\w+/(\w+)`)
	rpcCode       = regexp.MustCompile(`rpc error: code = \w+ desc = `)
	rpcConnection = regexp.MustCompile(`connection error: desc = "(?:transport: )?(?:Error while dialing: )?([^"]*)"`)
)

// withoutCodes removes the parts of an error text that only a gRPC programmer understands.
func withoutCodes(text string) string {
	text = rpcMethod.ReplaceAllString(text, "$1")
	return rpcConnection.ReplaceAllString(rpcCode.ReplaceAllString(text, ""), "$1")
}

// withoutSubject matches a message that lacks its subject, which is the name of the wrong field.
var withoutSubject = regexp.MustCompile(`^(is|has|must|can|can't|needs) `)

// inWords returns the text of a metasrv error. It omits the name of the wrong protocol field,
// unless the message needs that name as its subject.
func inWords(e *metasrv.Error) string {
	switch {
	case e.Field == "" || e.Message == "":
		return e.Error()
	case withoutSubject.MatchString(e.Message):
		return strings.ReplaceAll(e.Field, "_", " ") + " " + e.Message
	}
	return e.Message
}

// interrupted reports whether a command failed because a person or a program has ended it.
func interrupted(ctx context.Context, err error) bool {
	return errors.Is(err, context.Canceled) && ctx.Err() != nil
}

// ofFiles reports whether an error is about a file on this machine. For such an error, the
// endpoints need not be asked.
func ofFiles(err error) bool {
	_, path := errors.AsType[*fs.PathError](err)
	_, link := errors.AsType[*os.LinkError](err)
	_, saved := errors.AsType[*backupError](err)
	return path || link || saved || errors.Is(err, snapshot.ErrDamaged) || errors.Is(err, snapshot.ErrVersion)
}

// because returns the text of a metasrv error. If the outcome is unknown, it adds the error of the
// call that caused this.
func because(domain *metasrv.Error, err error) string {
	if said := err.Error(); !strings.Contains(domain.Error(), said) && domain.Reason == metasrv.ErrOutcomeUnknown.Reason {
		return domain.Error() + ": " + said
	}
	return domain.Error()
}

const noLeader = "the cluster has no metasrv leader"

// waitingMember returns the first answer of a member that waits, for example for the other
// founders. It returns nil unless all members that answer are waiting.
func waitingMember(answers []answer) *answer {
	var first *answer
	for i, a := range answers {
		switch {
		case a.err != nil:
		case a.status.GetWaitsFor() == "":
			return nil
		case first == nil:
			first = &answers[i]
		}
	}
	return first
}

// withoutLeader says what is known about the metasrv leader if the leader has not answered. A
// member that was too slow to answer may be the leader.
func withoutLeader(answers []answer) string {
	if id := namedLeader(answers); id != "" {
		return "the metasrv leader " + id + " does not answer"
	}
	if slow := slices.DeleteFunc(slices.Clone(answers), answer.inTime); len(slow) > 0 {
		return "no metasrv leader was found; " + listOf(slow) + " did not answer in time, and may be the leader"
	}
	return noLeader
}

// namedLeader returns the id of the metasrv leader in the answer with the highest term. It returns
// "" if that answer names no leader.
func namedLeader(answers []answer) string {
	id, term := "", uint64(0)
	for _, a := range answers {
		if a.err == nil && !a.foreign && a.status.GetTerm() >= term {
			id, term = a.status.GetLeader().GetId(), a.status.GetTerm()
		}
	}
	return id
}

func listOf(answers []answer) string {
	var names []string
	for _, a := range answers {
		names = append(names, cmp.Or(a.id, a.endpoint))
	}
	return strings.Join(names, ", ")
}

func adviceWithoutLeader(answers []answer) output.Text {
	if namedLeader(answers) != "" || slices.ContainsFunc(answers, func(a answer) bool { return !a.inTime() }) {
		return "If the leader has failed, the other members elect another one within a second or two. If members are only slow,\n" +
			"try again with a longer --timeout, and look at their logs and disks. If this machine doesn't reach the leader, look at\n" +
			"the firewalls and proxies between them. This says which it is: metactl status\n"
	}
	if slices.ContainsFunc(answers, func(a answer) bool { return a.err != nil }) {
		return "The members elect one as soon as a majority of them is up. Start the members that don't answer.\n" +
			"If a majority is lost for ever, see: metasrv recover --help\n"
	}
	return "The members elect one as soon as a majority of them reach each other on their raft ports (3003 by\n" +
		"default). Try again in some seconds. If that fails, look at the logs of the members.\n"
}

func withAdvice(msg output.Text, reason string) output.Text {
	if do := advice[reason]; do != "" {
		return msg + "\n" + output.Text(do)
	}
	return msg
}

func explainUnreachable(answers []answer) output.Text {
	if !slices.ContainsFunc(answers, func(a answer) bool { return a.contact() != refusing }) {
		if slices.ContainsFunc(answers, func(a answer) bool { return status.Code(a.err) != codes.Unavailable }) {
			return "no member accepts this caller\n" + said(answers) + output.Text(advice[metasrv.ErrUnauthenticated.Reason])
		}
		ofMembers := []health.Refusal{health.MemberLacksAuth, health.MemberExpired}
		if !slices.ContainsFunc(answers, func(a answer) bool { return !slices.Contains(ofMembers, causeOf(a.err).refusal) }) {
			return "no member can serve clients\n" + said(answers) + "Correct that on the machines of the members."
		}
		return "no member can be reached with these certificates\n" + said(answers) + "The certificates come from --cacert, --cert and --key, or METACTL_CACERT, METACTL_CERT and METACTL_KEY."
	}
	msg := "no metasrv answered\n" + said(answers)
	if len(answers) == 1 && answers[0].endpoint == defaultEndpoint && why(answers[0].err) == refused {
		return msg + "Start one with \"metasrv dev\", or name the members of your cluster:\n" +
			"  metactl --endpoints HOST:3002,…   or   export METACTL_ENDPOINTS=HOST:3002,…"
	}
	return msg + "Is metasrv running there, and are these its gRPC addresses (3002 by default)?\n" +
		"They come from --endpoints, METACTL_ENDPOINTS or METASRV_ENDPOINTS."
}

// said lists the answer of each endpoint on a separate line.
func said(answers []answer) output.Text {
	var b strings.Builder
	g := output.NewGrid(output.NewPrinter(&b))
	for _, a := range answers {
		g.Row("  "+a.endpoint, a.describe())
	}
	g.Flush()
	return output.Text(b.String())
}
