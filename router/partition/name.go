package partition

import (
	"fmt"
	"strings"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Name returns a human-readable description of a partition, such as "host < 'm'", "'m' <= host <
// 't'", "hash(host) % 4 = 2" or "all rows".
func (p *Partitioner) Name(partition int) string {
	switch {
	case p.partitions > 0:
		return fmt.Sprintf("hash(%s) %% %d = %d", strings.Join(p.columns, ", "), p.partitions, partition)
	case len(p.expressions) > 0:
		return FormatExpression(p.expressions[partition], nil)
	case len(p.bounds) > 1:
		return p.rangeName(partition)
	}
	return "all rows"
}

func (p *Partitioner) rangeName(i int) string {
	columns := p.columns[0]
	if len(p.columns) > 1 {
		columns = "(" + strings.Join(p.columns, ", ") + ")"
	}
	switch i {
	case 0:
		return columns + " < " + formatTuple(p.bounds[0])
	case len(p.bounds) - 1:
		return columns + " >= " + formatTuple(p.bounds[i-1])
	}
	return formatTuple(p.bounds[i-1]) + " <= " + columns + " < " + formatTuple(p.bounds[i])
}

// ToGreptimePartition converts a range partition to the GreptimeDB protocol's form: the column
// names, and the upper bound as JSON. It returns nil for other rule types, and for bounds that JSON
// can't represent (infinity or invalid UTF-8).
func (p *Partitioner) ToGreptimePartition(partition int) *metasrvpb.Partition {
	if len(p.bounds) == 0 {
		return nil
	}
	m := &metasrvpb.Partition{}
	for k, v := range p.bounds[partition] {
		b, err := EncodeJSON(v)
		if err != nil {
			return nil
		}
		m.ColumnList = append(m.ColumnList, []byte(p.columns[k]))
		m.ValueList = append(m.ValueList, b)
	}
	return m
}
