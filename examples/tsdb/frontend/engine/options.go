package engine

import (
	"regexp"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/vitess/go/mysql"

	tableschema "github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// These patterns match the options of a table comment that can change later. Group 1 is the value.
var (
	ttlOptionPattern   = regexp.MustCompile(`(?:^|[\s,;])ttl=([^\s,;]+)`)
	mergeOptionPattern = regexp.MustCompile(`(?:^|[\s,;])merge_mode=(last_row|last_non_null)(?:$|[\s,;])`)
)

// dividedTTLPattern matches a time to live such as "1d 12h", whose second part would be ignored.
var dividedTTLPattern = regexp.MustCompile(`(?:^|[\s,;])ttl=\w+ +(?:\d+[smhdwy])+(?:$|[,;]| +\d)`)

// setChangeableOptions copies the limits, ttl and merge_mode from comment into a new schema.
func setChangeableOptions(s *metasrvpb.TableSchema, comment string) error {
	setLimits(s, comment)
	if m := mergeOptionPattern.FindStringSubmatch(comment); m != nil {
		cluster.SetMergeMode(s, m[1])
	}
	if m := ttlOptionPattern.FindStringSubmatch(comment); m != nil {
		return toMySQLError(tableschema.SetTTL(s, m[1]))
	}
	return nil
}

// warnOfMinutes warns if the time to live in comment has the unit m, which users take for months.
func warnOfMinutes(ctx *sql.Context, comment string) {
	if m := ttlOptionPattern.FindStringSubmatch(comment); m != nil && strings.Contains(m[1], "m") {
		ctx.Warn(mysql.ERUnknownError, "ttl=%s deletes the rows that are older than %s", m[1], tableschema.DescribeTTL(m[1]))
	}
}

// commentChanges returns the changes that give t a new comment. Options that it lacks stay.
func commentChanges(t *cluster.Table, comment string) ([]*metasrvpb.TableChange, error) {
	for _, fixed := range []struct {
		name    string
		pattern *regexp.Regexp
	}{{"replicas", replicasOptionPattern}, {"min_in_sync_replicas", minInSyncOptionPattern}, {"time_index", timeIndexOptionPattern}} {
		was, is := fixed.pattern.FindStringSubmatch(currentComment(t)), fixed.pattern.FindStringSubmatch(comment)
		switch {
		case is != nil && (was == nil || was[1] != is[1]):
			return nil, sqlError(mysql.ERWrongArguments, "HY000", "COMMENT: ALTER TABLE can't change %s", fixed.name)
		case was != nil:
			comment = withOption(comment, fixed.pattern, fixed.name, was[1], true)
		}
	}
	changes := []*metasrvpb.TableChange{tableschema.SetOption(optionComment, comment)}
	if m := mergeOptionPattern.FindStringSubmatch(comment); m != nil {
		changes = append(changes, tableschema.SetOption(cluster.OptionMergeMode, m[1]))
	}
	if m := ttlOptionPattern.FindStringSubmatch(comment); m != nil {
		changes = append(changes, tableschema.SetOption(tableschema.OptionTTL, m[1]))
	}
	return append(changes, limitChanges(comment)...), checkOptionSpelling(comment)
}

// currentComment returns the comment of t with the options that are in effect, so that a dump
// creates an equal table. metactl changes options without the comment.
func currentComment(t *cluster.Table) string {
	comment, ttl, mode := t.Schema.GetOptions()[optionComment], "forever", cluster.MergeLastRow
	if implied, _ := timeIndexColumnName(t.Schema, comment); implied == "" && t.Schema.GetTimeIndex() != "" && t.Schema.GetVersion() > 0 {
		comment = withOption(comment, timeIndexOptionPattern, "time_index", t.Schema.GetTimeIndex(), true)
	}
	expires := tableschema.TTL(t.Schema) > 0
	if expires {
		ttl = t.Schema.GetOptions()[tableschema.OptionTTL]
	}
	if t.MergesPoints() {
		mode = cluster.MergeLastNonNull
	}
	comment = withOption(comment, ttlOptionPattern, tableschema.OptionTTL, ttl, expires)
	comment = withLimits(comment, t.Schema.GetOptions())
	return withOption(comment, mergeOptionPattern, cluster.OptionMergeMode, mode, t.Schema.GetOptions()[cluster.OptionMergeMode] == mode)
}

// withOption replaces the value of an option in comment. It appends a missing option if needed.
func withOption(comment string, pattern *regexp.Regexp, name, value string, needed bool) string {
	if at := pattern.FindStringSubmatchIndex(comment); at != nil {
		return comment[:at[2]] + value + comment[at[3]:]
	}
	if needed {
		return strings.TrimPrefix(comment+", "+name+"="+value, ", ")
	}
	return comment
}
