package productioncmd

import (
	"slices"
	"strings"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/internal/plural"
	"github.com/metasrv/metasrv/internal/production"
)

// printReport prints a line for each item, and then the findings of the items that are not waived.
func printReport(env *ctl.Env, report production.Report, waivers []string) error {
	return env.Out.PrintBuffered(func(w *output.Printer) {
		g := output.NewGrid(w, "ITEM", "STATE", "ADVICE")
		for _, item := range report.Items {
			g.Row(item.Name, string(item.State), item.Advice)
		}
		g.Flush()
		for _, item := range report.Items {
			if item.State == production.Waived {
				continue
			}
			for _, f := range item.Findings {
				printFinding(w, item.Name, f)
			}
		}
		printVerdict(w, report, waivers)
	})
}

// printFinding gives each command and each setting a line of its own, so that it can be copied.
func printFinding(w *output.Printer, item string, f production.Finding) {
	w.Printf("\n%s: %s\n", item, f.Text)
	if f.Subjects != nil {
		w.Printf("  %s\n", f.Subjects.String())
	}
	for _, step := range f.Steps {
		lines := slices.Clone(step.Settings)
		if step.Command != "" {
			lines = append(lines, step.Command)
		}
		if len(lines) == 0 {
			w.Printf("  %s.\n", step.Advice)
			continue
		}
		w.Printf("  %s:\n", step.Advice)
		for _, line := range lines {
			w.Printf("    %s\n", line)
		}
	}
}

func printVerdict(w *output.Printer, report production.Report, waivers []string) {
	waived := slices.Compact(slices.Sorted(slices.Values(waivers)))
	switch {
	case !report.Ready:
		w.Printf("\nnot ready for production: %s left\n", plural.Count(len(report.Left()), "item"))
	case len(waived) > 0:
		w.Printf("\nready for production, with %s waived\n", plural.Count(len(waived), "item"))
	default:
		w.Printf("\nready for production\n")
	}
	if plan := report.Plan(); len(plan) > 0 {
		command := "metactl production apply"
		if len(waived) > 0 {
			command += " --waive " + strings.Join(waived, ",")
		}
		w.Printf("metasrv can make %s itself: %s\n", plural.Count(len(plan), "change"), command)
	}
}
