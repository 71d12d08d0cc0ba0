package parse

import (
	"strconv"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
)

// Since converts the value of --since to Unix milliseconds. It returns 0 for "".
func Since(s string, now time.Time) (int64, error) { return PastTime("--since", s, now) }

// PastTime is Since for the value of any flag.
func PastTime(flag, s string, now time.Time) (int64, error) {
	if s == "" {
		return 0, nil
	}
	if ago, err := time.ParseDuration(s); err == nil && ago >= 0 {
		return now.Add(-ago).UnixMilli(), nil
	}
	if days, ok := parseDays(s); ok {
		return now.AddDate(0, 0, -days).UnixMilli(), nil
	}
	layouts := []string{
		time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04", "2006-01-02 15:04:05Z", "2006-01-02 15:04:05", "2006-01-02 15:04", time.DateOnly,
	}
	for _, layout := range layouts {
		if t, err := time.Parse(layout, s); err == nil {
			return t.UnixMilli(), nil
		}
	}
	return 0, usage.Errorf("%s is %q; it can be how long ago, such as 2h or 7d, or a time in UTC, such as 2026-01-31 or 2026-01-31T15:00", flag, s)
}

// parseDays parses a number of days, such as 7d.
func parseDays(s string) (int, bool) {
	if s[len(s)-1] != 'd' {
		return 0, false
	}
	days, err := strconv.ParseUint(s[:len(s)-1], 10, 16)
	return int(days), err == nil
}

// MinInSync parses a minimum of in-sync replicas.
func MinInSync(value string) (uint32, error) {
	n, err := strconv.ParseUint(strings.TrimSpace(value), 10, 32)
	if err != nil || n == 0 {
		return 0, usage.Errorf("%q is not a number of replicas, such as 1 or 2", value)
	}
	return uint32(n), nil
}

// InMilliseconds converts the value of a flag to the unit of the protocol.
func InMilliseconds(d time.Duration) uint64 { return uint64(d.Milliseconds()) }

// NodeID parses the id of a node.
func NodeID(s string) (uint64, error) {
	id, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		return 0, usage.Errorf("%q is not the id of a node, which is a number", s)
	}
	return id, nil
}

// PositiveID parses an id that can't be 0. noun names its object, such as "decision".
func PositiveID(noun, s string) (uint64, error) {
	id, err := strconv.ParseUint(s, 10, 64)
	if err != nil || id == 0 {
		return 0, usage.Errorf("%q is not the id of a %s, which is a number", s, noun)
	}
	return id, nil
}

// RegionArgHelp describes the argument that RegionID accepts.
const RegionArgHelp = "the id of a region, as metactl region list shows it: 1024/0"

// RegionID parses a region id, written as TABLE-ID/NUMBER or as one 64-bit integer.
func RegionID(s string) (uint64, error) {
	id, err := metasrv.ParseRegionID(s)
	if err != nil {
		return 0, usage.Errorf("%v", err)
	}
	return uint64(id), nil
}
