package main

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// exampleProblems has problems of each kind, by the function that makes them.
func exampleProblems() map[string][]health.Problem {
	all := map[string][]health.Problem{
		"MemberSilent":         {health.MemberSilent("m3", time.Minute)},
		"MemberUnreached":      {health.MemberUnreached("m3", "10.0.0.3:3002 does not answer: connection refused", true)},
		"EndpointUnknown":      {health.EndpointUnknown("10.0.0.9:3002 does not answer: connection refused")},
		"MemberUnknown":        {health.MemberUnknown("m3")},
		"MemberNotReady":       {health.MemberNotReady("m3", "has applied 7 entries of the log, and is still behind what the metasrv leader had at the start", true)},
		"MemberWaits":          {health.MemberWaits("m4", "a cluster to add it as member m4. Run: metactl member add m4 --raft-addr 10.0.0.4:3003")},
		"NotPromoted":          {health.NotPromoted("m4")},
		"MemberDeaf":           {health.MemberDeaf("m3", "10.0.0.3:3002", "10.0.0.3:3003", "m1")},
		"NoLeader":             {health.NoLeader()},
		"LeaderUnreached":      {health.LeaderUnreached("the metasrv leader m1 does not answer")},
		"TotalsUnread":         {health.TotalsUnread(errors.New("deadline exceeded"))},
		"StatesDiffer":         {health.StatesDiffer("m1, m2 and m3 have different states at index 7")},
		"BackupOld":            {health.BackupOld("/backups", time.Time{}), health.BackupOld("s3://backups/a", time.Unix(1, 0).UTC())},
		"ProcedureStandsStill": {health.ProcedureStandsStill(5, time.Hour)},
		"CertificateEnds":      {health.CertificateEnds("m1", []string{"client", "peer"}, time.Time{})},
		"CAEnds":               {health.CAEnds([]string{"peer"}, time.Time{})},
		"Quarantined":          {health.Quarantined(77)},
		"FailoverPaused":       {health.FailoverPaused("maintenance mode is on since 2026-12-21 14:05:10 UTC (new switch); end it with: metactl maintenance off")},
	}
	for step := range metasrvpb.RegionStep_name {
		if step == 0 {
			continue
		}
		r := &metasrvpb.RegionRemedy{Step: metasrvpb.RegionStep(step), Regions: 2, RegionId: 1024 << 32, NodeId: 7, StorageUuid: "4f2a"}
		all["RegionsLost"] = append(all["RegionsLost"], health.RegionsLost(2, r))
		all["RegionsUnserved"] = append(all["RegionsUnserved"], health.RegionsUnserved(2, r))
		all["RegionsShort"] = append(all["RegionsShort"], health.RegionsShort(2, r))
	}
	return all
}

// byHand has the kinds of problems that no command mends. Their texts say what people must do.
var byHand = map[string]bool{
	"MemberClaimed": true, "CallerRefused": true, // the member says it
	"EndpointSilent": true,
	"ClustersMixed":  true, "IncarnationsMixed": true, "Waiting": true, "TakingOver": true, "DiskFull": true, "LeaseWait": true,
}

// Each problem that the verdict on the cluster can name has a command that mends it, and metactl
// has that command. Only to start a datanode, or to give it its disk back, there is none.
func TestEachProblemHasARemedy(t *testing.T) {
	command := regexp.MustCompile(`: (metactl|metasrv) (.+?)(?:[.,;] |$)`)
	started := regexp.MustCompile(`(Start|back on) node 7\b`)
	examples := exampleProblems()
	for _, kind := range kindsOfProblems(t) {
		if byHand[kind] {
			continue
		}
		if len(examples[kind]) == 0 {
			t.Errorf("health.%s is missing in exampleProblems", kind)
		}
		for _, p := range examples[kind] {
			found := command.FindAllStringSubmatch(p.String(), -1)
			isGeneral := strings.Contains(p.String(), "What each needs") // the text for an unknown step
			if isGeneral || len(found) == 0 && !started.MatchString(p.String()) {
				t.Errorf("%s: no command mends %q", kind, p)
			}
			for _, f := range found {
				if f[1] == "metasrv" {
					continue
				}
				if err := checkCommand(f[2]); err != nil {
					t.Errorf("%s: metactl %s: %v", kind, f[2], err)
				}
			}
		}
	}
}

// kindsOfProblems returns the functions of package health that make a Problem.
func kindsOfProblems(t *testing.T) (kinds []string) {
	t.Helper()
	files, err := filepath.Glob("../../internal/health/*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, text, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range file.Decls {
			f, is := d.(*ast.FuncDecl)
			if !is || f.Recv != nil || !f.Name.IsExported() || strings.HasSuffix(name, "_test.go") || f.Type.Results == nil {
				continue
			}
			if result, named := f.Type.Results.List[0].Type.(*ast.Ident); named && result.Name == "Problem" {
				kinds = append(kinds, f.Name.Name)
			}
		}
	}
	if len(kinds) == 0 {
		t.Fatal("package health has no problems")
	}
	return kinds
}
