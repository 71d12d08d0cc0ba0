package production

import (
	"fmt"
	"slices"
	"strings"

	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/shell"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxExamples limits the names in a finding.
const maxExamples = 5

// Subjects has the tables, datanodes or members that a finding concerns.
type Subjects struct {
	// Kind is "table", "datanode" or "member".
	Kind  string `json:"kind"`
	Count uint64 `json:"count"`
	// Examples has the first names or ids.
	Examples []string `json:"examples"`
}

// String returns a text such as "7 tables: a, b, c, d, e and 2 more".
func (s *Subjects) String() string {
	text := plural.Count(s.Count, s.Kind) + ": " + strings.Join(s.Examples, ", ")
	if more := s.Count - min(s.Count, uint64(len(s.Examples))); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

// add counts name in sample, which may be nil.
func add(sample *metasrvpb.NameSample, name string) *metasrvpb.NameSample {
	if sample == nil {
		sample = &metasrvpb.NameSample{}
	}
	sample.Total++
	if len(sample.Names) < maxExamples {
		sample.Names = append(sample.Names, name)
	}
	return sample
}

// merge returns a sample of both lists, or nil if both are nil.
func merge(a, b *metasrvpb.NameSample) *metasrvpb.NameSample {
	if a == nil && b == nil {
		return nil
	}
	names := slices.Concat(a.GetNames(), b.GetNames())
	return &metasrvpb.NameSample{Names: names[:min(len(names), maxExamples)], Total: a.GetTotal() + b.GetTotal()}
}

// first returns the first name of sample.
func first(sample *metasrvpb.NameSample) string {
	if len(sample.GetNames()) == 0 {
		return "NAME"
	}
	return sample.Names[0]
}

func open(format string, args ...any) Finding {
	return Finding{State: Open, Text: fmt.Sprintf(format, args...)}
}

func unknown(format string, args ...any) Finding {
	return Finding{State: Unknown, Text: fmt.Sprintf(format, args...)}
}

func notApplicable(text string) Finding { return Finding{State: NotApplicable, Text: text} }

func (f Finding) about(kind string, sample *metasrvpb.NameSample) Finding {
	f.Subjects = &Subjects{Kind: kind, Count: sample.GetTotal(), Examples: sample.GetNames()}
	return f
}

func (f Finding) advise(advice string) Finding { return f.run(advice, "") }

func (f Finding) run(advice, command string) Finding {
	f.Steps = append(f.Steps, Step{Advice: advice, Command: command})
	return f
}

// reconfigure adds the steps that give settings to the members that f is about.
func (f Finding) reconfigure(advice string, settings ...string) Finding {
	f.Steps = append(f.Steps, Step{Advice: advice, Settings: settings})
	return f.run("Restart one member at a time, and ask before each", "metactl member ok-to-stop "+shell.Arg(f.Subjects.Examples[0]))
}

// needsVersion returns f without its steps and its change, if the cluster is too old for them.
func (f Finding) needsVersion(facts *Facts, version uint32) Finding {
	if facts.ClusterVersion >= version {
		return f
	}
	f.Steps = nil
	f.Change = nil
	return f.run(fmt.Sprintf("This needs cluster version %d, but the cluster has version %d. Upgrade the members that this list shows as older",
		version, facts.ClusterVersion), "metactl member list")
}

// membersWhere returns the members that match, or nil.
func (f *Facts) membersWhere(match func(Member) bool) (sample *metasrvpb.NameSample) {
	for _, m := range f.Members {
		if match(m) {
			sample = add(sample, m.GetId())
		}
	}
	return sample
}

// unknownMembers returns findings for the members that lack a fact.
func (f *Facts) unknownMembers(lacks func(Member) bool) (findings []Finding) {
	var cause error
	silent := f.membersWhere(func(m Member) bool {
		if cause == nil && lacks(m) {
			cause = m.Error
		}
		return lacks(m) && m.Error != nil
	})
	if silent != nil {
		findings = append(findings, unknown("members have not told their settings (%v)", cause).about("member", silent).
			run("Start them, or check from a machine that reaches their gRPC ports", "metactl status"))
	}
	if older := f.membersWhere(func(m Member) bool { return lacks(m) && m.Error == nil }); older != nil {
		findings = append(findings, unknown("members of an earlier release don't tell this setting").about("member", older).
			run("Upgrade them. This list shows their releases", "metactl member list"))
	}
	return findings
}

func lacksSetup(m Member) bool { return m.Setup == nil }

func lacksSecurity(m Member) bool { return m.Security == nil }

func (f *Facts) unknownProtection() Finding {
	return unknown("the tables and datanodes could not be read (%v)", f.ProtectionError).run("Check again, with more time", "metactl production check --timeout 1m")
}
