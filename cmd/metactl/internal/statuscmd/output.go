package statuscmd

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/glance"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/probe"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/internal/plural"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func showStatus(env *ctl.Env, found Result) error {
	if env.Format == output.FormatJSON {
		return printJSON(env, found)
	}
	healthStatus := found.HealthStatus
	results := found.Results
	stats := found.stats
	return env.Out.PrintBuffered(func(w *output.Printer) {
		screen := screen(env, w)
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
				stats.LiveNodes, stats.SuspectNodes, stats.DownNodes, describe.UnknownNodes(stats), stats.RcusPerSecond, stats.WcusPerSecond))
			if len(found.down) > 0 {
				screen.Paragraph("down    ", downLine(found.down))
			}
			screen.Paragraph("holds   ", fmt.Sprintf("%s, %s, %s, %s", plural.Count(stats.Catalogs, "catalog"), plural.Count(stats.Schemas, "schema"),
				plural.Count(stats.Tables, "table"), plural.Count(stats.Regions, "region")))
		}
		if !w.Terminal {
			causes, harmless := health.SplitNotices(health.WithoutParts(healthStatus.Causes))
			for _, cause := range causes {
				w.Printf("cause   %s\n", cause.String())
			}
			for _, notice := range slices.Concat(health.Texts(harmless), healthStatus.Notices) {
				w.Printf("notice  %s\n", notice)
			}
		}
	})
}

// screen returns the layout for w. Only a terminal has colors and a limited width.
func screen(env *ctl.Env, w *output.Printer) glance.Screen {
	if !w.Terminal {
		return glance.Screen{Out: w, Width: math.MaxInt}
	}
	width, _, _ := env.TerminalSize()
	return glance.Screen{Out: w, Width: width, Color: env.Color}
}

// memberStatusRows returns the table of members, with its header.
func memberStatusRows(results []probe.Result) [][]string {
	rows := [][]string{{"MEMBER", "ENDPOINT", "ROLE", "TERM", "REVISION", "APPLIED", "FLUSHED", "IMAGE", "UPTIME", "VERSION"}}
	for _, a := range results {
		if a.Err != nil {
			rows = append(rows, []string{cmp.Or(a.ID, "?"), a.Endpoint, "no response", "", "", "", "", "", "", ""})
			continue
		}
		s := a.Status
		role := a.Role()
		if a.OtherCluster {
			role = "other cluster"
		}
		rows = append(rows, []string{
			s.GetMember().GetId(), a.Endpoint, role, output.Number(s.Term), output.Number(s.GetHeader().GetRevision()),
			output.Number(s.AppliedIndex), output.Number(s.FlushedIndex), output.Size(uint64(max(0, s.ImageBytes))),
			output.Duration(output.Millis(s.UptimeMs)), s.GetMember().GetVersion(),
		})
	}
	return rows
}

func leaderLine(results []probe.Result) string {
	if leader := probe.LeaderOf(results); leader != nil {
		return fmt.Sprintf("%s at %s, in term %d", leader.Status.GetMember().GetId(), leader.Endpoint, leader.Status.Term)
	}
	if probe.MissingLeaderText(results) == probe.MsgNoLeader {
		return "none"
	}
	return "not known"
}

// PrintJSON prints the JSON document of "metactl status".
func PrintJSON(env *ctl.Env, healthStatus health.Status, results []probe.Result, stats *metasrvpb.StatsResponse) error {
	return printJSON(env, Result{HealthStatus: healthStatus, Results: results, stats: stats})
}

func printJSON(env *ctl.Env, found Result) error {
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
		Down    []downDatanode  `json:"downDatanodes,omitempty"`
	}{Health: found.HealthStatus, Members: []member{}, Down: found.down}
	for _, a := range found.Results {
		m := member{Endpoint: a.Endpoint, Member: a.ID, Error: probe.ErrorReason(a.Err)}
		if a.Err == nil {
			b, err := output.ToJSON(a.Status)
			if err != nil {
				return err
			}
			m.Status = b
		}
		doc.Members = append(doc.Members, m)
	}
	if found.stats != nil {
		b, err := output.ToJSON(found.stats)
		if err != nil {
			return err
		}
		doc.Stats = b
	}
	return output.WriteJSON(env.Out, doc)
}
