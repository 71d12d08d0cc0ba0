package engine

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/dolthub/vitess/go/mysql"

	tableschema "github.com/metasrv/metasrv/catalog/schema"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// These patterns match the options in a table comment, as in COMMENT 'replicas=2, time_index=ts'.
var (
	replicasOptionPattern  = regexp.MustCompile(`(?:^|[\s,;])replicas=(\d+)(?:$|[\s,;])`)
	minInSyncOptionPattern = regexp.MustCompile(`(?:^|[\s,;])min_in_sync_replicas=(\d+)(?:$|[\s,;])`)
	timeIndexOptionPattern = regexp.MustCompile(`(?:^|[\s,;])time_index=([^\s,;]+)(?:$|[\s,;])`)
)

// commentOptionPattern matches anything of the form key=value or key:value in a table comment.
var commentOptionPattern = regexp.MustCompile(`(?:^|[\s,;])(([A-Za-z_-]+)\s*[=:]\s*[^\s,;]*)`)

// maxTypoEditDistance is the maximum edit distance at which a word is treated as a misspelt option
// name. A short name allows one edit for every four letters.
const maxTypoEditDistance = 2

// checkOptionSpelling returns an error if the table comment contains a misspelt option, such as
// 'replica=3'. Otherwise the option would be silently ignored as free text.
func checkOptionSpelling(comment string) error {
	if len(ttlOptionPattern.FindAllString(comment, 2)) > 1 || dividedTTLPattern.MatchString(comment) {
		return sqlError(mysql.ERWrongArguments, "HY000", "COMMENT: the time to live is ambiguous: write it once and without spaces, as in ttl=1d12h for 1 day 12 hours")
	}
	if groupedLimitPattern.MatchString(comment) {
		return sqlError(mysql.ERWrongArguments, "HY000", "COMMENT: write a limit without separators, as in max_wcu_per_second=1000")
	}
	for _, m := range commentOptionPattern.FindAllStringSubmatch(comment, -1) {
		written, key := m[1], strings.ToLower(strings.NewReplacer("_", "", "-", "").Replace(m[2]))
		for _, option := range []struct {
			key, form string
			valid     *regexp.Regexp
		}{
			{"replicas", "replicas=N", replicasOptionPattern},
			{"mininsyncreplicas", "min_in_sync_replicas=N", minInSyncOptionPattern},
			{"timeindex", "time_index=column", timeIndexOptionPattern},
			{"mergemode", "merge_mode=last_row or merge_mode=last_non_null", mergeOptionPattern},
			{tableschema.OptionTTL, "ttl=7d for 7 days", ttlOptionPattern},
			{"maxrcupersecond", "max_rcu_per_second=N or max_wcu_per_second=N, where N is at least 1, or unlimited", validLimitPattern},
		} {
			if editDistance(key, option.key) <= min(maxTypoEditDistance, len(option.key)/4) && !option.valid.MatchString(written) {
				return sqlError(mysql.ERWrongArguments, "HY000", "COMMENT: %q is no option: write %s", written, option.form)
			}
		}
	}
	return nil
}

// editDistance returns the Levenshtein distance between a and b.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			changed := diagonal
			if a[i] != b[j] {
				changed++
			}
			diagonal = row[j+1]
			row[j+1] = min(changed, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}

// timeIndexColumnName returns the column set by the table comment's time_index option. Without the
// option, it returns the timestamp column if there is exactly one, and "" otherwise.
func timeIndexColumnName(s *metasrvpb.TableSchema, comment string) (string, error) {
	if m := timeIndexOptionPattern.FindStringSubmatch(comment); m != nil {
		for _, c := range s.GetColumns() {
			if strings.EqualFold(c.GetName(), m[1]) && c.GetType() == metasrvpb.DataType_DATA_TYPE_TIMESTAMP {
				return c.GetName(), nil
			}
		}
		return "", sqlError(mysql.ERBadFieldError, "42S22", "time_index=%s is no DATETIME or TIMESTAMP column", m[1])
	}
	var times []string
	for _, c := range s.GetColumns() {
		if c.GetType() == metasrvpb.DataType_DATA_TYPE_TIMESTAMP {
			times = append(times, c.GetName())
		}
	}
	if len(times) != 1 {
		return "", nil
	}
	return times[0], nil
}

// parseCountOption returns the positive number that pattern finds in comment, or 0.
func parseCountOption(comment, name string, pattern *regexp.Regexp) (uint32, error) {
	m := pattern.FindStringSubmatch(comment)
	if m == nil {
		return 0, nil
	}
	n, err := strconv.ParseUint(m[1], 10, 32)
	if err != nil || n == 0 {
		return 0, sqlError(mysql.ERWrongArguments, "HY000", "%s=%s: it must be at least 1", name, m[1])
	}
	return uint32(n), nil
}
