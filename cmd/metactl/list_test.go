package main

import (
	"bytes"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctltest"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// If a reader such as head closes its input, the list ends without an error. A full disk is an
// error.
func TestReaderThatGoesAwayEndsAList(t *testing.T) {
	c := startCluster(t, "healthy")
	defer c.stop()
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Skip("there is no /dev/full")
	}
	defer full.Close()
	from, to, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer to.Close()
	from.Close()
	for out, want := range map[*os.File]int{to: 0, full: failure.ExitFailed} {
		for _, args := range []string{"table list", "table list -o json", "node get 1", "member list"} {
			var errOut bytes.Buffer
			env := ctltest.NewEnv(ctl.Streams{In: strings.NewReader(""), Out: out, Err: &errOut})
			code := run(t.Context(), env, append(strings.Fields(args), "--endpoints", c.members[0].addr), noVariables)
			if code != want || (errOut.Len() > 0) != (want != 0) {
				t.Errorf("%s ends with %d, want %d, and says %q", args, code, want, errOut.String())
			}
		}
	}
}

// pageOfTables returns a page like a member that doesn't know ListTablesRequest.by_name. The tables
// are not in the order of their names.
func pageOfTables(all *metasrvpb.ListTablesResponse, r *metasrvpb.ListTablesRequest) *metasrvpb.ListTablesResponse {
	slices.Reverse(all.Tables)
	begin, _ := strconv.Atoi(r.PageToken)
	if end := begin + int(r.Limit); r.Limit > 0 && end < len(all.Tables) {
		all.NextPageToken, all.Tables = strconv.Itoa(end), all.Tables[:end]
	}
	all.Tables = all.Tables[begin:]
	return all
}
