package console

import (
	"net/url"
	"strings"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// problem is a problem or a notice of the overview. From an earlier release, it has only a text.
type problem struct{ *metasrvpb.Problem }

// splitProblems separates details by severity. Without details, it uses the texts.
func splitProblems(details []*metasrvpb.Problem, problemTexts, noticeTexts []string) (problems, notices []problem) {
	if len(details) == 0 {
		return textProblems(problemTexts), textProblems(noticeTexts)
	}
	for _, p := range details {
		switch {
		case p.GetPartOf() != "": // the other problem stands for it
		case p.GetSeverity() == metasrvpb.ProblemSeverity_PROBLEM_SEVERITY_NOTICE:
			notices = append(notices, problem{p})
		default:
			problems = append(problems, problem{p})
		}
	}
	return problems, notices
}

func textProblems(texts []string) (problems []problem) {
	for _, text := range texts {
		problems = append(problems, problem{&metasrvpb.Problem{Text: text}})
	}
	return problems
}

// subjectLink leads to the page of a subject. A link to a node has only Node.
type subjectLink struct {
	Text, Href string
	Node       uint64
}

// Links returns a link for each subject that has a page.
func (p problem) Links() (links []subjectLink) {
	for _, s := range p.GetSubjects() {
		text := s.GetKind() + "\u00a0" + clip(80, s.GetId())
		switch s.GetKind() {
		case "node":
			if id, err := parseID(s.GetId()); err == nil {
				links = append(links, subjectLink{Node: id})
			}
		case "region", "procedure":
			links = append(links, subjectLink{Text: text, Href: s.GetKind() + "s/" + s.GetId()})
		case "table":
			text = "table\u00a0" + clip(80, strings.TrimPrefix(s.GetId(), metasrv.DefaultCatalog+"."+metasrv.DefaultSchema+"."))
			links = append(links, subjectLink{Text: text, Href: "tables/" + url.PathEscape(s.GetId())})
		}
	}
	return links
}
