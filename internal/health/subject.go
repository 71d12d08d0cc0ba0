package health

import (
	"fmt"
	"slices"

	"github.com/metasrv/metasrv"
)

// subject is an object that a problem is about. id is written as metactl takes it.
type subject struct {
	kind subjectKind
	id   string
}

type subjectKind string

const (
	subjectMember       subjectKind = "member"
	subjectEndpoint     subjectKind = "endpoint"
	subjectNode         subjectKind = "node"
	subjectZone         subjectKind = "zone"
	subjectFrontend     subjectKind = "frontend"
	subjectGroup        subjectKind = "group"
	subjectRegion       subjectKind = "region"
	subjectTable        subjectKind = "table"
	subjectDroppedTable subjectKind = "dropped_table"
	subjectProcedure    subjectKind = "procedure"
	subjectRule         subjectKind = "rule"
	subjectPolicy       subjectKind = "policy"
	subjectCredential   subjectKind = "credential"
)

// maxSubjects limits the subjects that one list of ids adds to a problem.
const maxSubjects = 10

func nodeSubject[ID ~uint64](id ID) subject { return subject{subjectNode, metasrv.NodeID(id).String()} }

func regionSubject(id metasrv.RegionID) subject { return subject{subjectRegion, id.String()} }

func procedureSubject(id uint64) subject { return subject{subjectProcedure, fmt.Sprint(id)} }

func subjects(kind subjectKind, ids []string) (all []subject) {
	for _, id := range ids[:min(len(ids), maxSubjects)] {
		all = append(all, subject{kind, id})
	}
	return all
}

// about adds subjects that identify the problem. With other subjects, it is another problem, which
// has its own start time.
func (p Problem) about(subjects ...subject) Problem {
	p.instance += fmt.Sprint(subjects)
	return p.suchAs(subjects...)
}

// suchAs adds subjects that are examples. They may change while the problem lasts.
func (p Problem) suchAs(subjects ...subject) Problem {
	p.subjects = slices.Concat(p.subjects, subjects)
	return p
}

// ofMember sets the member that has the problem, and adds it as a subject. id is "" if unknown.
func (p Problem) ofMember(id string) Problem {
	if id == "" {
		return p
	}
	p.member = id
	return p.about(subject{subjectMember, id})
}
