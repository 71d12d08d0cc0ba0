package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"

	"github.com/metasrv/metasrv/cmd/metactl/internal/glance"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (a *app) showStatus(healthStatus health.Status, results []probeResult, stats *metasrvpb.StatsResponse) error {
	if a.format == output.FormatJSON {
		return a.printStatusJSON(healthStatus, results, stats)
	}
	return a.out.PrintBuffered(func(w *output.Printer) {
		screen := a.screen(w)
		if w.Terminal {
			screen.Health(healthStatus)
		} else {
			w.Printf("%s\n", healthStatus)
		}
		w.Printf("\n")
		screen.Table(memberStatusRows(results), "FLUSHED", "APPLIED", "TERM", "IMAGE", "REVISION", "VERSION", "UPTIME")
		w.Printf("\n")
		screen.Paragraph("leader  ", leaderLine(results))
		if stats != nil {
			screen.Paragraph("nodes   ", fmt.Sprintf("%d live, %d suspect, %d down%s; %.0f RCU/s, %.0f WCU/s",
				stats.LiveNodes, stats.SuspectNodes, stats.DownNodes, unknownNodesText(stats), stats.RcusPerSecond, stats.WcusPerSecond))
			screen.Paragraph("holds   ", fmt.Sprintf("%s, %s, %s, %s", output.Plural(stats.Catalogs, "catalog"), output.Plural(stats.Schemas, "schema"),
				output.Plural(stats.Tables, "table"), output.Plural(stats.Regions, "region")))
		}
		if !w.Terminal {
			for _, notice := range healthStatus.Notices {
				w.Printf("notice  %s\n", notice)
			}
		}
	})
}

// screen returns the layout for w. Only a terminal has colors and a limited width.
func (a *app) screen(w *output.Printer) glance.Screen {
	if !w.Terminal {
		return glance.Screen{Out: w, Width: math.MaxInt}
	}
	width, _, _ := a.terminalSize()
	return glance.Screen{Out: w, Width: width, Color: a.color}
}

// memberStatusRows returns the table of members, with its header.
func memberStatusRows(results []probeResult) [][]string {
	rows := [][]string{{"MEMBER", "ENDPOINT", "ROLE", "TERM", "REVISION", "APPLIED", "FLUSHED", "IMAGE", "UPTIME", "VERSION"}}
	for _, a := range results {
		if a.err != nil {
			rows = append(rows, []string{cmp.Or(a.id, "?"), a.endpoint, "no response", "", "", "", "", "", "", ""})
			continue
		}
		s := a.status
		role := a.role()
		if a.otherCluster {
			role = "other cluster"
		}
		rows = append(rows, []string{
			s.GetMember().GetId(), a.endpoint, role, output.Number(s.Term), output.Number(s.GetHeader().GetRevision()),
			output.Number(s.AppliedIndex), output.Number(s.FlushedIndex), output.Size(uint64(max(0, s.ImageBytes))),
			output.Duration(millisToDuration(s.UptimeMs)), s.GetMember().GetVersion(),
		})
	}
	return rows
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
