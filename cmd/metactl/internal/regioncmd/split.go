package regioncmd

import (
	"errors"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/cmd/metactl/internal/complete"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/procedurecmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

func regionSplitCommand(env *ctl.Env) *cobra.Command {
	var at splitKeyFlag
	cmd := newRegionCommand(env, "split", "Split a region in two, while it is in use",
		`Replaces a region by two new ones, on the same datanodes. The rows are copied, so they need their disk space twice for a while.
Clients wait only for the switch at the end. Until then, "metactl procedure cancel" can undo the split.

If the table has a hash rule, all its regions are split. A table without a rule gets a range rule on its primary key.`,
		func(region uint64, req *metasrvpb.StartProcedureRequest) {
			req.Procedure = &metasrvpb.StartProcedureRequest_SplitRegion{SplitRegion: &metasrvpb.SplitRegion{RegionId: region, At: at}}
		})
	cmd.Flags().Var(&at, "at",
		"`VALUES` first key of the upper half, with commas between its columns; default: the key that divides the load, or else the bytes")
	cmd.Example = "  metactl region split 1024/0 --wait\n  metactl region split 1024/0 --at eu,2026-07-01"
	return cmd
}

// splitKeyFlag is a key as in SQL, such as ('a', 5). Parentheses and quotes are optional. metasrv
// converts the values to the types of their columns.
type splitKeyFlag []*metasrvpb.Value

// keyValue matches a quoted or a bare value, and the comma after it.
var keyValue = regexp.MustCompile(`^\s*('(?:[^']|'')*'|"(?:[^"]|"")*"|[^,'"‘“\s][^,]*?)\s*,`)

func (*splitKeyFlag) String() string { return "" }

func (*splitKeyFlag) Type() string { return "values" }

func (f *splitKeyFlag) Set(text string) error {
	if len(*f) > 0 {
		return errors.New("a split has one key. Separate the values of its columns with commas")
	}
	if text = strings.TrimSpace(text); strings.HasPrefix(text, "(") && strings.HasSuffix(text, ")") {
		text = text[1 : len(text)-1]
	}
	for rest := text + ","; rest != ""; {
		match := keyValue.FindStringSubmatch(rest)
		if match == nil || !utf8.ValidString(rest) {
			return errors.New("a value is missing, has unmatched or curly quotes, or is not UTF-8. Write a key like this: 'eu', 5")
		}
		word, value := match[1], partition.String(match[1])
		if quote := word[:1]; quote == "'" || quote == `"` {
			value = partition.String(strings.ReplaceAll(word[1:len(word)-1], quote+quote, quote))
		} else if strings.EqualFold(word, "MAXVALUE") {
			value = partition.MaxValue()
		} else if strings.ContainsAny(word, "=<>") {
			return errors.New(`write only the value, such as --at h40. If =, < or > is part of the value, quote it: --at "'a=b'"`)
		}
		*f, rest = append(*f, value.Proto()), rest[len(match[0]):]
	}
	return nil
}

func regionMergeCommand(env *ctl.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "merge REGION [OTHER]", Args: usage.Args(cobra.RangeArgs(1, 2), "the ids of one or two adjacent regions, such as 1024/0"),
		Short: "Merge two adjacent regions, while they are in use",
		Long: `Replaces two regions with adjacent ranges by a new one. OTHER defaults to the next region, or to the previous one for the last
region. The smaller region first moves to the datanodes of the other.

If the table has a hash rule, all its regions are merged in pairs.`,
		Example: "  metactl region merge 1024/0 1024/1 --wait", ValidArgsFunction: complete.Regions(env),
	}
	return procedurecmd.NewStarter(env, cmd, func(args []string) (_ *metasrvpb.StartProcedureRequest, err error) {
		m := &metasrvpb.MergeRegions{}
		if m.RegionId, err = parse.RegionID(args[0]); err == nil && len(args) > 1 {
			m.OtherRegionId, err = parse.RegionID(args[1])
		}
		return &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_MergeRegions{MergeRegions: m}}, err
	})
}
