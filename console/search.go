package console

import (
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// searchResult is an object that the search has found.
type searchResult struct{ Kind, Name, Href, Detail string }

type searchPage struct {
	*page
	Results []searchResult
	// Notes say which lookups have failed. More links to the lists with further matches.
	Notes []string
	More  []link
}

// qualified matches a query such as "node 3".
var qualified = regexp.MustCompile(`(?i)^(?:data)?(node|table|region|procedure|decision)\s+#?(.+)$`)

func showSearch(p *page) error {
	p.Static = true
	s, kind, query := &searchPage{page: p}, "", clip(1000, p.Param("q"))
	if m := qualified.FindStringSubmatch(query); m != nil {
		kind, query = strings.ToLower(m[1]), m[2]
	}
	if query != "" {
		s.findByID(query)
		// With a kind, an id is exact: "node 1" must not find each address with a 1.
		if !slices.ContainsFunc(s.Results, func(r searchResult) bool { return r.Kind == kind }) {
			s.findByText(query)
		}
	}
	seen := map[string]bool{}
	s.Results = slices.DeleteFunc(s.Results, func(r searchResult) bool {
		duplicate := seen[r.Href]
		seen[r.Href] = true
		return duplicate || kind != "" && r.Kind != kind
	})
	if len(s.Results) == 1 && len(s.More)+len(s.Notes) == 0 {
		return p.redirect(s.Results[0].Href)
	}
	return p.render("search", "Search", s)
}

// has reports whether a lookup has a result. It records why the result is missing or stale.
func has[R response](s *searchPage, lookup *panel[R]) bool {
	if code := status.Code(lookup.err); lookup.Note != "" && code != codes.NotFound && code != codes.InvalidArgument && !slices.Contains(s.Notes, lookup.Note) {
		s.Notes = append(s.Notes, lookup.Note)
	}
	return lookup.err == nil
}

func (s *searchPage) findByID(query string) {
	parsed, err := metasrv.ParseRegionID(query) // also accepts each plain number
	if err != nil {
		return
	}
	p, id := s.page, uint64(parsed)
	n := fetch(p, p.cluster.GetNode, &metasrvpb.GetNodeRequest{NodeId: id})
	t := fetch(p, p.catalog.GetTable, &metasrvpb.GetTableRequest{TableId: id})
	r := fetch(p, p.cluster.GetRegion, &metasrvpb.GetRegionRequest{RegionId: id})
	procedure := fetch(p, p.cluster.GetProcedure, &metasrvpb.GetProcedureRequest{ProcedureId: id})
	decision := fetch(p, p.scheduler.GetDecision, &metasrvpb.GetDecisionRequest{DecisionId: id})
	p.reads.Wait()
	if has(s, n) {
		s.addNode(node{n.Data.GetNode()})
	}
	if has(s, t) {
		s.addTable(table{t.Data.GetTable()})
	}
	if has(s, r) {
		s.add("region", parsed.String(), shortName(r.Data.GetRegion().GetTableName()))
	}
	if has(s, procedure) {
		s.add("procedure", fmt.Sprint(id), p.names.addTo(p.procedureEvent(procedure.Data.GetProcedure()).Title))
	}
	if has(s, decision) {
		s.add("decision", fmt.Sprint(id), p.names.addTo(p.decisionEvent(decision.Data.GetDecision()).Title))
	}
}

func (s *searchPage) findByText(query string) {
	p := s.page
	tables, list := fetchTables(p, query), fetch(p, p.cluster.ListNodes, &metasrvpb.ListNodesRequest{})
	dropped := fetchDropped(p, query)
	if name, err := parseTableName(query); err == nil { // the scan may end before this table
		if exact := read(p, p.catalog.GetTable, &metasrvpb.GetTableRequest{TableName: name}); has(s, &exact) {
			s.addTable(table{exact.Data.GetTable()})
		}
	}
	p.reads.Wait()
	if has(s, tables.panel) {
		for _, t := range tables.Rows() {
			s.addTable(t)
		}
		if next := tables.Data.GetNextPageToken(); next != "" {
			s.More = append(s.More, link{Text: "Search further tables", Href: "tables?" + url.Values{"filter": {query}, "after": {next}}.Encode()})
		}
	}
	if has(s, dropped.panel) {
		for _, t := range dropped.Rows() {
			s.Results = append(s.Results, searchResult{"table", shortName(t.GetTableName()), t.DroppedHref(), "dropped, but retained"})
		}
		if next := dropped.nextPageToken(); next != "" {
			s.More = append(s.More, link{Text: "Further dropped tables", Href: "tables?" + url.Values{"filter": {query}, "dropped-after": {next}}.Encode()})
		}
	}
	// Addresses are full of digits, so they count only for a number that finds nothing else.
	if _, err := parseID(query); has(s, list) && (err != nil || len(s.Results) == 0) {
		nodes := slices.DeleteFunc(nodesOf(list.Data), func(n node) bool { return !n.matches(query) })
		for _, n := range head(nodes, pageSize) {
			s.addNode(n)
		}
		if len(nodes) > pageSize {
			s.More = append(s.More, link{Text: "All matching nodes", Href: "nodes?filter=" + url.QueryEscape(query)})
		}
	}
}

func (s *searchPage) add(kind, id, detail string) {
	s.Results = append(s.Results, searchResult{kind, kind + " " + id, kind + "s/" + id, detail})
}

func (s *searchPage) addNode(n node) {
	detail := n.GetPeer().GetAddr() + " " + formatLabels(n.GetInfo().GetLabels())
	s.Results = append(s.Results, searchResult{"node", "node " + n.NamedID(), fmt.Sprint("nodes/", n.ID()), detail})
}

func (s *searchPage) addTable(t table) {
	s.Results = append(s.Results, searchResult{"table", shortName(t.GetTableName()), tableHref(t.GetTableName()), t.Partitioning()})
}
