package health

import (
	"fmt"
	"strings"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxNames limits the names in a NameSample and in a text.
const maxNames = 20

// AddName counts name in s, and keeps it if it is among the first.
func AddName(s *metasrvpb.NameSample, name fmt.Stringer) {
	if s.Total++; len(s.Names) < maxNames {
		s.Names = append(s.Names, name.String())
	}
}

// nameAll returns a text such as "node 1", "nodes 1 and 2" or "nodes 1, 2 and 70 more". names are
// the first of total objects, and must not be empty.
func nameAll(noun string, names []string, total uint64) string {
	names = names[:min(len(names), maxNames)]
	last := len(names) - 1
	switch {
	case total > uint64(len(names)):
		return fmt.Sprintf("%ss %s and %d more", noun, strings.Join(names, ", "), total-uint64(len(names)))
	case last == 0:
		return noun + " " + names[0]
	}
	return fmt.Sprintf("%ss %s and %s", noun, strings.Join(names[:last], ", "), names[last])
}

// AsOutage returns p as a problem that keeps rows from being written or read.
func (p Problem) AsOutage() Problem {
	p.outage = true
	return p
}

// IsOutage reports whether rows can't be written or read because of p.
func (p Problem) IsOutage() bool { return p.outage }

// outageOf marks p as an outage, and names its tables. An earlier release sends no tables.
func (p Problem) outageOf(tables *metasrvpb.NameSample) Problem {
	if tables == nil {
		return p.AsOutage()
	}
	if len(tables.Names) == 0 { // nobody uses a retained table
		p.description += " (only dropped tables)"
		return p
	}
	var names []string
	for _, table := range subjects(subjectTable, tables.Names) {
		p = p.suchAs(table)
		names = append(names, strings.TrimPrefix(table.id, metasrv.DefaultCatalog+"."+metasrv.DefaultSchema+"."))
	}
	p.description += " (" + nameAll("table", names, tables.Total) + ")"
	return p.AsOutage()
}
