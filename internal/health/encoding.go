package health

import (
	"strings"

	"google.golang.org/protobuf/encoding/protojson"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ToProto returns p in its protobuf form.
func (p Problem) ToProto() *metasrvpb.Problem {
	m := &metasrvpb.Problem{
		Kind: p.kind, Member: p.member, Text: p.String(), Severity: p.severity, SinceMs: p.sinceMs, Description: p.description, Command: p.command,
	}
	if p.outage {
		m.Outage = new(true)
	}
	if p.partOf != "" {
		m.PartOf = new(p.partOf)
	}
	for _, s := range p.subjects {
		m.Subjects = append(m.Subjects, &metasrvpb.ProblemSubject{Kind: string(s.kind), Id: s.id})
	}
	for _, s := range p.steps {
		m.Steps = append(m.Steps, &metasrvpb.FixStep{Advice: s.advice, Command: s.command})
	}
	return m
}

func fromProto(m *metasrvpb.Problem) Problem {
	p := Problem{
		kind: m.GetKind(), member: m.GetMember(), text: m.GetText(), severity: m.GetSeverity(), sinceMs: m.GetSinceMs(),
		description: m.GetDescription(), command: m.GetCommand(), outage: m.GetOutage(), partOf: m.GetPartOf(),
	}
	if p.severity == metasrvpb.ProblemSeverity_PROBLEM_SEVERITY_UNSPECIFIED { // from an earlier release
		p.severity = severityDegraded
		return p.ofMember(p.member)
	}
	for _, s := range m.GetSubjects() {
		p = p.about(subject{subjectKind(s.GetKind()), s.GetId()})
	}
	for _, s := range m.GetSteps() {
		p.steps = append(p.steps, step{s.GetAdvice(), s.GetCommand()})
	}
	return p
}

// ToProtos returns the protobuf form of each problem.
func ToProtos(problems []Problem) (messages []*metasrvpb.Problem) {
	for _, p := range problems {
		messages = append(messages, p.ToProto())
	}
	return messages
}

// FromProtos returns the problems that a member has sent.
func FromProtos(messages []*metasrvpb.Problem) (problems []Problem) {
	for _, m := range messages {
		problems = append(problems, fromProto(m))
	}
	return problems
}

// MarshalJSON returns the JSON of the protobuf form, so that all APIs show a problem alike.
func (p Problem) MarshalJSON() ([]byte, error) {
	m := p.ToProto()
	// Descriptions quote paths and errors, and protojson refuses invalid UTF-8.
	m.Text, m.Description = strings.ToValidUTF8(m.Text, "\uFFFD"), strings.ToValidUTF8(m.Description, "\uFFFD")
	return protojson.MarshalOptions{EmitDefaultValues: true}.Marshal(m)
}

// UnmarshalJSON is the inverse of MarshalJSON.
func (p *Problem) UnmarshalJSON(data []byte) error {
	m := &metasrvpb.Problem{}
	err := protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, m)
	*p = fromProto(m)
	return err
}
