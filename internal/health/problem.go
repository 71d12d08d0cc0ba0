package health

import (
	"cmp"
	"slices"
	"strings"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Problem is a fault of a cluster, or a notice, with the steps that fix it. Each kind has a row
// in kinds.txt, and a constructor. A Problem is immutable: its methods return copies.
type Problem struct {
	// kind is a stable name for programs.
	kind     string
	severity metasrvpb.ProblemSeverity
	// member is empty for a cluster-wide problem.
	member   string
	subjects []subject
	// instance tells problems of the same kind and member apart.
	instance string
	// sinceMs is 0 while the start is unknown.
	sinceMs     int64
	description string
	steps       []step
	// command is the first command that fixes the problem, or that waits until it is resolved.
	command string
	// advisedMove is the move that a step starts, or zero.
	advisedMove Move
	// outage is true if rows can't be written or read.
	outage bool
	// partOf is the kind of the problem that explains this one, or "".
	partOf string
	// text is set only if the problem was received from a member.
	text string
}

type step struct{ advice, command string }

const (
	severityNotice      = metasrvpb.ProblemSeverity_PROBLEM_SEVERITY_NOTICE
	severityDegraded    = metasrvpb.ProblemSeverity_PROBLEM_SEVERITY_DEGRADED
	severityUnavailable = metasrvpb.ProblemSeverity_PROBLEM_SEVERITY_UNAVAILABLE
)

// Names of kinds that are not in StatusResponse.problems, and that other code looks for.
const (
	KindNonVoter       = "non_voter"
	KindQuarantined    = "quarantined"
	KindFailoverPaused = "failover_paused"
	KindLeaseWait      = "lease_wait"
	KindGroupUnhealthy = "unhealthy_group"

	kindNoLeader         = "no_leader"
	kindBootstrapPending = "bootstrap_pending"
)

// systemd commands that the suggested fixes quote. They assume that metasrv was installed from a
// package. Pods.Adapt replaces them for members in Kubernetes.
const (
	cmdStartMember   = "systemctl start metasrv"
	cmdStopMember    = "systemctl stop metasrv"
	cmdRestartMember = "systemctl restart metasrv"
	cmdDisableMember = "systemctl disable --now metasrv"
	cmdReloadMember  = "systemctl reload metasrv"
	cmdMoveDataDir   = cmdStopMember + " && mv DATA-DIR NEW-DIR"
)

// Commands for a stopped member. Pods.Adapt replaces them for members of the Helm chart.
const (
	cmdRecover       = "metasrv recover"
	cmdRestore       = "metasrv restore FILE"
	cmdRebuildPrefix = "metasrv rebuild "
)

// Commands that wait for a healthy cluster, as quoted in suggested fixes. cmdAwaitLease waits for
// one hour, which is the maximum lease duration.
const (
	cmdAwaitElection = "metactl status --wait 1m"
	cmdAwaitCatchUp  = "metactl status --wait 10m"
	cmdAwaitLease    = "metactl status --wait 1h"
)

// run adds a step whose command fixes the problem, or waits until it is resolved.
func (p Problem) run(advice, command string) Problem {
	p.command = cmp.Or(p.command, command)
	return p.inspect(advice, command)
}

// inspect adds a step whose command only shows or saves something.
func (p Problem) inspect(advice, command string) Problem {
	p.steps = append(slices.Clip(p.steps), step{advice, command})
	return p
}

// advise adds a step without a command.
func (p Problem) advise(advice string) Problem { return p.inspect(advice, "") }

// Since returns p with the start time t. The zero time and the Unix epoch mean unknown.
func (p Problem) Since(t time.Time) Problem {
	p.sinceMs = max(0, t.UnixMilli())
	return p
}

// Kind returns the stable name of the problem for programs.
func (p Problem) Kind() string { return p.kind }

// String returns the description and the steps as a message for operators.
func (p Problem) String() string {
	if p.text != "" {
		return p.text
	}
	text := p.description
	for _, s := range p.steps {
		if !strings.HasSuffix(text, "?") {
			text += "."
		}
		text += " " + s.advice
		if s.command != "" {
			text += ": " + s.command
		}
	}
	return text
}

// Texts returns the message of each problem.
func Texts(problems []Problem) (texts []string) {
	for _, p := range problems {
		texts = append(texts, p.String())
	}
	return texts
}

// SplitNotices separates the problems that affect the State from the notices.
func SplitNotices(all []Problem) (problems, notices []Problem) {
	for _, p := range all {
		if p.severity == severityNotice {
			notices = append(notices, p)
		} else {
			problems = append(problems, p)
		}
	}
	return problems, notices
}
