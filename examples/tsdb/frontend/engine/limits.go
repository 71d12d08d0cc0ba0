package engine

import (
	"cmp"
	"regexp"

	tableschema "github.com/metasrv/metasrv/catalog/schema"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// unlimited is the value that removes a limit.
const unlimited = "unlimited"

// limitOptionPattern matches a limit in a table comment. Its groups are the name and the value.
var limitOptionPattern = regexp.MustCompile(`(?:^|[\s,;])(max_[rw]cu_per_second)=([1-9]\d*|unlimited)\b`)

// validLimitPattern matches one whole option.
var validLimitPattern = regexp.MustCompile(limitOptionPattern.String() + "$")

// groupedLimitPattern matches a limit such as 1,000, which would be read as 1.
var groupedLimitPattern = regexp.MustCompile(`max_[rw]cu_per_second=\d+[, ]\d{3}\b`)

// limitChanges returns the changes that set or remove the limits that comment names.
func limitChanges(comment string) (changes []*metasrvpb.TableChange) {
	for _, m := range limitOptionPattern.FindAllStringSubmatch(comment, -1) {
		if m[2] == unlimited {
			changes = append(changes, tableschema.UnsetOption(m[1]))
		} else {
			changes = append(changes, tableschema.SetOption(m[1], m[2]))
		}
	}
	return changes
}

// setLimits copies the limits from comment into a new schema.
func setLimits(s *metasrvpb.TableSchema, comment string) {
	for _, change := range limitChanges(comment) {
		if option := change.GetSetOption(); option != nil {
			if s.Options == nil {
				s.Options = map[string]string{}
			}
			s.Options[option.Key] = option.Value
		}
	}
}

// These patterns match one limit each. Group 1 is the value.
var (
	readLimitPattern  = regexp.MustCompile(`(?:^|[\s,;])max_rcu_per_second=([^\s,;]+)`)
	writeLimitPattern = regexp.MustCompile(`(?:^|[\s,;])max_wcu_per_second=([^\s,;]+)`)
)

// withLimits returns comment with the limits that are in effect.
func withLimits(comment string, options map[string]string) string {
	reads, writes := options[tableschema.OptionMaxRCUs], options[tableschema.OptionMaxWCUs]
	comment = withOption(comment, readLimitPattern, tableschema.OptionMaxRCUs, cmp.Or(reads, unlimited), reads != "")
	return withOption(comment, writeLimitPattern, tableschema.OptionMaxWCUs, cmp.Or(writes, unlimited), writes != "")
}
