package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (a *app) showStatus(healthStatus health.Status, results []probeResult, stats *metasrvpb.StatsResponse) error {
	if a.format == output.FormatJSON {
		return a.printStatusJSON(healthStatus, results, stats)
	}
	var b strings.Builder
	w := output.NewPrinter(&b)
	w.Printf("%s\n\n", healthStatus)
	g := output.NewGrid(w, "MEMBER", "ENDPOINT", "ROLE", "TERM", "REVISION", "APPLIED", "FLUSHED", "IMAGE", "UPTIME", "VERSION")
	for _, a := range results {
		if a.err != nil {
			g.Row(cmp.Or(a.id, "?"), a.endpoint, "no response", "", "", "", "", "", "", "")
			continue
		}
		s := a.status
		role := a.role()
		if a.otherCluster {
			role = "other cluster"
		}
		g.Row(s.GetMember().GetId(), a.endpoint, role, output.Number(s.Term), output.Number(s.GetHeader().GetRevision()),
			output.Number(s.AppliedIndex), output.Number(s.FlushedIndex), output.Size(uint64(max(0, s.ImageBytes))),
			output.Duration(millisToDuration(s.UptimeMs)), s.GetMember().GetVersion())
	}
	g.Flush()
	w.Printf("\nleader  %s\n", leaderLine(results))
	if stats != nil {
		w.Printf("nodes   %d live, %d suspect, %d down%s; %.0f RCU/s, %.0f WCU/s\n",
			stats.LiveNodes, stats.SuspectNodes, stats.DownNodes, unknownNodesText(stats), stats.RcusPerSecond, stats.WcusPerSecond)
		w.Printf("holds   %s, %s, %s, %s\n", output.Plural(stats.Catalogs, "catalog"), output.Plural(stats.Schemas, "schema"),
			output.Plural(stats.Tables, "table"), output.Plural(stats.Regions, "region"))
	}
	for _, notice := range healthStatus.Notices {
		w.Printf("notice  %s\n", notice)
	}
	return a.out.PrintRaw(b.String())
}

// unknownNodesText returns ", N not heard yet" if N nodes have sent no heartbeat yet, and ""
// otherwise.
func unknownNodesText(stats *metasrvpb.StatsResponse) string {
	if stats.GetUnknownNodes() == 0 {
		return ""
	}
	return fmt.Sprintf(", %d not heard yet", stats.GetUnknownNodes())
}

func leaderLine(results []probeResult) string {
	if leader := leaderOf(results); leader != nil {
		return fmt.Sprintf("%s at %s, in term %d", leader.status.GetMember().GetId(), leader.endpoint, leader.status.Term)
	}
	if missingLeaderText(results) == msgNoLeader {
		return "none"
	}
	return "not known"
}

func (a *app) printStatusJSON(healthStatus health.Status, results []probeResult, stats *metasrvpb.StatsResponse) error {
	type member struct {
		Endpoint string          `json:"endpoint"`
		Member   string          `json:"member,omitempty"`
		Status   json.RawMessage `json:"status,omitempty"`
		Error    string          `json:"error,omitempty"`
	}
	doc := struct {
		Health  health.Status   `json:"health"`
		Members []member        `json:"members"`
		Stats   json.RawMessage `json:"stats,omitempty"`
	}{Health: healthStatus, Members: []member{}}
	for _, a := range results {
		m := member{Endpoint: a.endpoint, Member: a.id, Error: errorReason(a.err)}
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
