package collision

import (
	"cmp"
	"math"
	"time"

	tableschema "github.com/metasrv/metasrv/catalog/schema"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// DefaultPolicy is the retention policy of a write that names none, as in InfluxDB.
const DefaultPolicy = "autogen"

// Rows don't record the retention policy of their points. These table options do.
const (
	// OptionPolicy names the policy whose points may overwrite rows. Without it, DefaultPolicy may.
	OptionPolicy = "retention_policy"
	// OptionUnknownUntil has the time of the latest row from before OptionPolicy, in RFC 3339. It
	// is Undetermined until that row is found, and unset if there was none.
	OptionUnknownUntil = "unknown_policy_until"
	// OptionMixed marks a table with points of several policies. Its value is the second policy.
	OptionMixed = "mixed_retention_policies"
)

// Undetermined is the value of OptionUnknownUntil that stands for all times.
const Undetermined = "undetermined"

// MixesPolicies reports whether a point of the policy needs OptionMixed, which s lacks. The empty
// policy is unknown, and needs nothing.
func MixesPolicies(s *metasrvpb.TableSchema, policy string) bool {
	recorded := s.GetOptions()[OptionPolicy]
	return policy != "" && recorded != "" && policy != recorded && s.GetOptions()[OptionMixed] == ""
}

// MarkMixed returns the changes that record a second policy. Datanodes and frontends of release
// 0.4.0 know only OptionAmbiguous, which has the same effect.
func MarkMixed(policy string) []*metasrvpb.TableChange {
	return []*metasrvpb.TableChange{tableschema.SetOption(OptionMixed, policy), tableschema.SetOption(OptionAmbiguous, "rp="+policy)}
}

// NeedsClaim reports whether s must get OptionPolicy before a point of the policy is stored.
func NeedsClaim(s *metasrvpb.TableSchema, policy string) bool {
	return s.GetOptions()[OptionPolicy] == "" && policy != "" && policy != DefaultPolicy
}

// UnknownUntil returns the time, in Unix nanoseconds, up to which a point of the policy may meet a
// row of another policy. It returns false if the policy has written all rows.
func UnknownUntil(s *metasrvpb.TableSchema, policy string) (int64, bool) {
	if policy != cmp.Or(s.GetOptions()[OptionPolicy], DefaultPolicy) {
		return math.MaxInt64, true
	}
	text := s.GetOptions()[OptionUnknownUntil]
	if text == "" {
		return 0, false
	}
	until, err := time.Parse(time.RFC3339Nano, text)
	if err != nil || until.After(time.Unix(0, math.MaxInt64)) {
		return math.MaxInt64, true
	}
	return until.UnixNano(), true
}
