package describe

import (
	"encoding/hex"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/internal/plural"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// PartitionRule returns the partition rule of a table as text.
func PartitionRule(rule *metasrvpb.PartitionRule) string {
	switch r := rule.GetRule().(type) {
	case *metasrvpb.PartitionRule_Range:
		return fmt.Sprintf("RANGE (%s), %s", strings.Join(r.Range.GetColumns(), ", "),
			plural.Count(len(r.Range.GetBounds()), "partition"))
	case *metasrvpb.PartitionRule_Hash:
		return fmt.Sprintf("HASH (%s), %s", strings.Join(r.Hash.GetColumns(), ", "),
			plural.Count(r.Hash.GetPartitions(), "partition"))
	case *metasrvpb.PartitionRule_Expression:
		return fmt.Sprintf("EXPRESSIONS (%s), %s", strings.Join(r.Expression.GetColumns(), ", "), plural.Count(RegionCount(rule), "partition"))
	}
	return output.EmptyCell
}

// RegionCount returns the number of regions that the partition rule defines.
func RegionCount(rule *metasrvpb.PartitionRule) uint64 {
	switch r := rule.GetRule().(type) {
	case *metasrvpb.PartitionRule_Range:
		return uint64(len(r.Range.GetBounds()))
	case *metasrvpb.PartitionRule_Hash:
		return uint64(r.Hash.GetPartitions())
	case *metasrvpb.PartitionRule_Expression:
		return uint64(len(r.Expression.GetPartitions()))
	}
	return 1
}

// Partition formats the row predicate of region under the table's partition rule. Tables
// created through the GreptimeDB protocol have no rule, so it falls back to the region's own
// bounds. For a terminal, bounds of bytes appear as text if they are printable.
func Partition(rule *metasrvpb.PartitionRule, region *metasrvpb.Region, terminal bool) string {
	switch r := rule.GetRule().(type) {
	case *metasrvpb.PartitionRule_Range:
		return describeRange(r.Range, int(region.GetPartitionNumber()), terminal)
	case *metasrvpb.PartitionRule_Hash:
		return fmt.Sprintf("hash(%s) mod %d = %d",
			strings.Join(r.Hash.GetColumns(), ", "), r.Hash.GetPartitions(), region.GetPartitionNumber())
	case *metasrvpb.PartitionRule_Expression:
		if all, i := r.Expression.GetPartitions(), int(region.GetPartitionNumber()); i < len(all) {
			return Literals(partition.FormatExpression(all[i], nil), terminal)
		}
	}
	if p := region.GetPartition(); len(p.GetColumnList()) > 0 {
		return fmt.Sprintf("%s < %s", formatBytesTuple(p.GetColumnList()), formatBytesTuple(p.GetValueList()))
	}
	return "all rows"
}

// literal matches a string or bytes in the SQL of package partition.
var literal = regexp.MustCompile(`x?'[^']*'`)

// Literals returns a bound or an expression that package partition has formatted. For a terminal,
// it replaces bytes that are printable, such as x'6d', with their text.
func Literals(sql string, terminal bool) string {
	if !terminal {
		return sql
	}
	return literal.ReplaceAllStringFunc(sql, func(match string) string {
		digits, isBytes := strings.CutPrefix(strings.TrimSuffix(match, "'"), "x'")
		b, err := hex.DecodeString(digits)
		if text, ok := partition.Bytes(b).QuotedText(); ok && isBytes && err == nil {
			return text
		}
		return match
	})
}

func describeRange(r *metasrvpb.RangeRule, number int, terminal bool) string {
	if number >= len(r.GetBounds()) {
		return "unknown partition " + strconv.Itoa(number)
	}
	columns := formatTuple(r.GetColumns())
	lower, upper := "", ""
	if number > 0 {
		lower = boundText(r.Bounds[number-1], terminal)
	}
	if !isMaxBound(r.Bounds[number]) {
		upper = boundText(r.Bounds[number], terminal)
	}
	switch {
	case lower == "" && upper == "":
		return "all rows"
	case lower == "":
		return columns + " < " + upper
	case upper == "":
		return columns + " >= " + lower
	}
	return lower + " <= " + columns + " < " + upper
}

func isMaxBound(b *metasrvpb.RangeBound) bool {
	for _, v := range b.GetValues() {
		if _, ok := v.GetKind().(*metasrvpb.Value_MaxValue); !ok {
			return false
		}
	}
	return true
}

func boundText(b *metasrvpb.RangeBound, terminal bool) string {
	values := make([]string, len(b.GetValues()))
	for i, v := range b.GetValues() {
		values[i] = valueText(v, terminal)
	}
	return formatTuple(values)
}

func formatTuple(parts []string) string {
	if len(parts) == 1 {
		return parts[0]
	}
	return "(" + strings.Join(parts, ", ") + ")"
}

func valueText(v *metasrvpb.Value, terminal bool) string {
	switch k := v.GetKind().(type) {
	case *metasrvpb.Value_MaxValue:
		return "MAXVALUE"
	case *metasrvpb.Value_BoolValue:
		return strconv.FormatBool(k.BoolValue)
	case *metasrvpb.Value_Int64Value:
		return strconv.FormatInt(k.Int64Value, 10)
	case *metasrvpb.Value_Uint64Value:
		return strconv.FormatUint(k.Uint64Value, 10)
	case *metasrvpb.Value_Float64Value:
		return strconv.FormatFloat(k.Float64Value, 'g', -1, 64)
	case *metasrvpb.Value_StringValue:
		return strconv.Quote(k.StringValue)
	case *metasrvpb.Value_BytesValue:
		if text, ok := partition.Bytes(k.BytesValue).QuotedText(); ok && terminal {
			return text
		}
		return fmt.Sprintf("0x%x", k.BytesValue)
	case *metasrvpb.Value_TimestampValue:
		return time.Unix(0, k.TimestampValue).UTC().Format(time.RFC3339Nano)
	}
	return "NULL"
}

func formatBytesTuple(list [][]byte) string {
	parts := make([]string, len(list))
	for i, b := range list {
		parts[i] = string(b)
	}
	return formatTuple(parts)
}
