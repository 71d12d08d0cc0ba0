// Package failure defines the errors and exit codes of metactl, and explains an error to the
// operator.
package failure

import (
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
	"github.com/metasrv/metasrv/cmd/metactl/internal/await"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/probe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/tablearg"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/internal/shell"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

// errorHints maps an error's Reason to a hint for the operator.
var errorHints = map[string]string{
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
	metasrv.ErrUnauthenticated.Reason: "Name the file with your token: --token-file FILE or METACTL_TOKEN_FILE. " +
		"An admin creates tokens with: metactl token create",
	metasrv.ErrMemberNotFound.Reason: "List them with: metactl member list",
	metasrv.ErrOverloaded.Reason:     "Try again later.",
	metasrv.ErrOutcomeUnknown.Reason: "Check whether the change was made before you try again.",
}

// clusterErrorReasons lists the error reasons that indicate a cluster problem rather than a bad
// request. For these errors, metactl also prints the status of each endpoint.
var clusterErrorReasons = []string{
	metasrv.ErrNotLeader.Reason, metasrv.ErrNotReady.Reason, metasrv.ErrOutcomeUnknown.Reason,
}

// Explain formats err for the operator, with a suggested fix. If the cluster may be at fault,
// it probes the endpoints and includes their status.
func Explain(ctx context.Context, env *ctl.Env, err error) output.SafeText {
	if left, ok := errors.AsType[*WaitAbortedError](err); ok {
		return explainAbortedWait(ctx, env, err, left)
	}
	if un, ok := errors.AsType[*probe.UnreachableError](err); ok {
		return explainUnreachable(un.Results)
	}
	if unhealthy, ok := errors.AsType[*UnhealthyError](err); ok {
		faults := make([]string, len(unhealthy.Problems))
		for i, fault := range unhealthy.Problems {
			faults[i] = cli.Sanitize(fault)
		}
		return output.SafeText((&UnhealthyError{Problems: faults}).Error())
	}
	if part, ok := errors.AsType[*output.IncompleteListError](err); ok {
		if ctx.Err() != nil {
			return "interrupted: the list is not complete"
		}
		return output.Textf("the list is not complete, because its next page could not be read: %s", Explain(ctx, env, part.Err))
	}
	if declined, ok := errors.AsType[*DeclinedError](err); ok {
		return output.Textf("%s", declined.Msg)
	}
	if errors.Is(err, await.ErrLimit) || errors.Is(err, await.ErrFailed) {
		return output.Textf("%s", err)
	}
	if part, ok := errors.AsType[*PartialBundleError](err); ok {
		return output.Textf("%s", part)
	}
	if isLocalError(err) {
		return output.EscapeLines(err.Error())
	}
	if IsInterrupted(ctx, err) {
		return "interrupted: a change may have been made or not"
	}
	if s := status.Convert(err); s.Code() == codes.Unimplemented && strings.Contains(s.Message(), "unknown method") {
		return output.Textf("%s\nThe member runs an earlier release. Upgrade all members first.", s.Message())
	}
	domain, isDomain := errors.AsType[*metasrv.Error](err)
	if hinted, ok := errors.AsType[HintedError](err); ok && isDomain {
		return output.Textf("%s\n%s", errorText(domain), hinted.Hint)
	}
	inTime := !errors.Is(err, context.DeadlineExceeded)
	if isDomain && domain.Reason == metasrv.ErrTableNotFound.Reason && !env.ConfirmedTable {
		if tablearg.IsRetained(ctx, env) {
			return output.Textf("%s\nIt was dropped. To bring it back: metactl table undrop %s", errorText(domain), shell.Arg(env.Table.String()))
		}
		if near := tablearg.Suggest(ctx, env); near != "" {
			return output.Textf("%s; did you mean %s?", errorText(domain), near)
		}
	}
	if isDomain && inTime && !slices.Contains(clusterErrorReasons, domain.Reason) {
		return withErrorHint(output.Textf("%s", errorText(domain)), domain.Reason)
	}

	probeCtx, cancel := context.WithTimeout(ctx, env.ProbeTimeout)
	defer cancel()
	results := env.Prober().Cluster(probeCtx).Results
	if !slices.ContainsFunc(results, func(a probe.Result) bool { return a.Err == nil }) {
		return explainUnreachable(results)
	}
	if probe.FirstIfAllAwaitingJoin(results) != nil {
		return probe.MsgNoLeader + " yet\n" + output.SafeText(strings.TrimSuffix(string(endpointTable(results)), "\n"))
	}
	if probe.LeaderOf(results) == nil {
		return output.Textf("%s\n%s%sUntil then, writes fail, and reads work only with --stale.",
			probe.MissingLeaderText(results), endpointTable(results), noLeaderHint(results))
	}
	switch {
	case isDomain && !inTime && domain.Reason == metasrv.ErrNotLeader.Reason:
		return output.Textf("no response from the metasrv leader within %v. The last error was: %s\n%s"+
			"Try again with a longer --timeout. If that fails, check the network to the leader.", env.Timeout, domain.Error(), endpointTable(results))
	case isDomain:
		return withErrorHint(output.Textf("%s\n%s", textWithCause(domain, err),
			output.SafeText(strings.TrimSuffix(string(endpointTable(results)), "\n"))), domain.Reason)
	case !inTime:
		return output.Textf("no response within %v\n%sTry again with a longer --timeout.", env.Timeout, endpointTable(results))
	}
	return output.Textf("%v", err)
}

// These patterns match the boilerplate that gRPC adds to error messages.
var (
	rpcMethod     = regexp.MustCompile(`/metasrv\.v1\.\w+/(\w+)`)
	rpcCode       = regexp.MustCompile(`rpc error: code = \w+ desc = `)
	rpcConnection = regexp.MustCompile(`connection error: desc = "(?:transport: )?(?:Error while dialing: )?([^"]*)"`)
)

// StripGRPCBoilerplate strips gRPC boilerplate, such as "rpc error: code = …", from an error
// message.
func StripGRPCBoilerplate(text string) string {
	text = rpcMethod.ReplaceAllString(text, "$1")
	return rpcConnection.ReplaceAllString(rpcCode.ReplaceAllString(text, ""), "$1")
}

// leadingVerbPattern matches a validation message that starts with a verb ("must be …"), and so
// needs the field name in front.
var leadingVerbPattern = regexp.MustCompile(`^(is|has|must|can|can't|needs) `)

// errorText formats e for the user. It prepends the name of the invalid field only if the message
// starts with a verb.
func errorText(e *metasrv.Error) string {
	switch {
	case e.Field == "" || e.Message == "":
		return e.Error()
	case e.Field == "at" && leadingVerbPattern.MatchString(e.Message):
		return "--at " + e.Message
	case leadingVerbPattern.MatchString(e.Message):
		name, _, _ := strings.Cut(e.Field, "[") // the key of a map stays as it was typed
		return strings.ReplaceAll(name, "_", " ") + e.Field[len(name):] + " " + e.Message
	}
	return e.Message
}

// IsInterrupted reports whether err results from the cancellation of ctx, such as by Ctrl-C.
func IsInterrupted(ctx context.Context, err error) bool {
	return errors.Is(err, context.Canceled) && ctx.Err() != nil
}

// isLocalError reports whether err concerns a local file, a backup or a check, rather than the
// cluster.
func isLocalError(err error) bool {
	_, path := errors.AsType[*fs.PathError](err)
	_, link := errors.AsType[*os.LinkError](err)
	_, local := errors.AsType[*LocalError](err)
	return path || link || local || errors.Is(err, snapshot.ErrDamaged) || errors.Is(err, snapshot.ErrVersion)
}

// textWithCause returns the message of the metasrv error. If that error is ErrOutcomeUnknown, it
// appends the text of err, the underlying cause.
func textWithCause(domain *metasrv.Error, err error) string {
	if said := err.Error(); !strings.Contains(domain.Error(), said) && domain.Reason == metasrv.ErrOutcomeUnknown.Reason {
		return domain.Error() + ": " + said
	}
	return domain.Error()
}

func noLeaderHint(results []probe.Result) output.SafeText {
	if probe.ReportedLeaderID(results) != "" || slices.ContainsFunc(results, func(a probe.Result) bool { return !a.FinishedInTime() }) {
		return "If the leader has failed, the other members elect another one within a second or two. If members are only slow,\n" +
			"try again with a longer --timeout, and look at their logs and disks. If this machine doesn't reach the leader, look at\n" +
			"the firewalls and proxies between them. This says which it is: metactl status\n"
	}
	if slices.ContainsFunc(results, func(a probe.Result) bool { return a.Err != nil }) {
		return "The members elect one as soon as a majority of them is up. Start the members that don't respond.\n" +
			"If a majority is lost forever, see: metasrv recover --help\n"
	}
	return "The members elect one as soon as a majority of them reach each other on their raft ports (3003 by\n" +
		"default). Try again in some seconds. If that fails, look at the logs of the members.\n"
}

func withErrorHint(msg output.SafeText, reason string) output.SafeText {
	if do := errorHints[reason]; do != "" {
		return msg + "\n" + output.SafeText(do)
	}
	return msg
}

func explainUnreachable(results []probe.Result) output.SafeText {
	if !slices.ContainsFunc(results, func(a probe.Result) bool { return a.FailureKind() != probe.FailureRejected }) {
		if slices.ContainsFunc(results, func(a probe.Result) bool { return status.Code(a.Err) != codes.Unavailable }) {
			return "no member accepts this caller\n" + endpointTable(results) + output.SafeText(errorHints[metasrv.ErrUnauthenticated.Reason])
		}
		ofMembers := []health.RejectionReason{health.MemberLacksAuth, health.MemberCertExpired}
		if !slices.ContainsFunc(results, func(a probe.Result) bool { return !slices.Contains(ofMembers, probe.FailureCauseOf(a.Err).Refusal) }) {
			return "no member can serve clients\n" + endpointTable(results) + "Correct that on the machines of the members."
		}
		return "no member can be reached with these certificates\n" + endpointTable(results) +
			"The certificates come from --cacert, --cert and --key, or METACTL_CACERT, METACTL_CERT and METACTL_KEY."
	}
	msg := "no metasrv responded\n" + endpointTable(results)
	if len(results) == 1 && results[0].Endpoint == ctl.DefaultEndpoint && probe.ErrorReason(results[0].Err) == probe.MsgConnectionRefused {
		return msg + "Start one with \"metasrv dev\", or name the members of your cluster:\n" +
			"  metactl --endpoints HOST:3002,…   or   export METACTL_ENDPOINTS=HOST:3002,…"
	}
	return msg + "Is metasrv running there, and are these its gRPC addresses (3002 by default)?\n" +
		"They come from --endpoints, METACTL_ENDPOINTS or METASRV_ENDPOINTS."
}

// endpointTable lists the response of each endpoint on a separate line.
func endpointTable(results []probe.Result) output.SafeText {
	var b strings.Builder
	g := output.NewGrid(output.NewPrinter(&b))
	for _, a := range results {
		g.Row("  "+a.Endpoint, a.Describe())
	}
	g.Flush()
	return output.SafeText(b.String())
}

// explainAbortedWait says why the wait for a procedure has ended, and what becomes of it.
func explainAbortedWait(ctx context.Context, env *ctl.Env, err error, left *WaitAbortedError) output.SafeText {
	why := output.SafeText("interrupted")
	if !IsInterrupted(ctx, err) {
		why = Explain(ctx, env, left.Err)
	}
	if left.NeedsCaller {
		return output.Textf("%s\nThe truncation is given up within ten seconds, unless the rows are deleted already. "+
			"See which: metactl procedure get %d --wait", why, left.ID)
	}
	return output.Textf("%s\nProcedure %d goes on. Wait for it: metactl procedure get %d --wait\n"+
		"Undo it: metactl procedure cancel %d", why, left.ID, left.ID, left.ID)
}
