package bench

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Options holds the settings common to all benchmarks.
type Options struct {
	// Clients is the number of requests that are in progress at the same time.
	Clients int
	// Conns is the number of connections per member. 0 derives the number from Clients.
	Conns int
	// Duration is the length of the measurement, which starts after Warmup. A non-zero Count also
	// limits the number of requests.
	Duration, Warmup time.Duration
	Count            uint64
	// Rate is the number of requests per second of all clients. 0 means as many as possible.
	Rate float64
	// Timeout is the longest time without any response. After it, calls are cancelled and the
	// members are rediscovered.
	Timeout time.Duration
	// Confirmed is the --yes flag. It permits benchmarking a non-empty cluster, and overwriting
	// existing keys.
	Confirmed bool
	// Keep leaves the written data in the cluster.
	Keep bool
	// Members selects the members that receive the requests. "" means MembersLeader.
	Members string
	// ReadLevel is ReadLevelLinearizable or ReadLevelStale for read benchmarks, and empty
	// otherwise.
	ReadLevel string
}

// The values of Options.Members.
const (
	MembersLeader    = "leader"
	MembersFollowers = "followers"
	MembersAll       = "all"
)

// The values of Options.ReadLevel.
const (
	ReadLevelLinearizable = "linearizable"
	ReadLevelStale        = "stale"
)

// OptionError reports an invalid option, or a cluster that is unsafe to benchmark. Its message
// refers to metactl flags.
type OptionError struct{ message string }

func (e *OptionError) Error() string { return e.message }

func optionErrorf(format string, args ...any) error {
	return &OptionError{fmt.Sprintf(format, args...)}
}

// validateAndSetDefaults validates o, and fills in the defaults.
func (o *Options) validateAndSetDefaults() error {
	switch {
	case o.Clients < 1:
		return optionErrorf("--clients is %d; it must be at least 1", o.Clients)
	case o.Conns < 0:
		return optionErrorf("--conns is %d; it can't be negative", o.Conns)
	case o.Duration < 0 || o.Duration == 0 && o.Count == 0:
		return optionErrorf("--duration is %v; it must be above zero", o.Duration)
	case math.IsNaN(o.Rate) || math.IsInf(o.Rate, 0):
		return optionErrorf("--rate is %g; write a number, or 0 for no limit", o.Rate)
	case o.Warmup < 0 || o.Rate < 0:
		return optionErrorf("--warmup and --rate can't be negative")
	case o.ReadLevel != "" && o.ReadLevel != ReadLevelLinearizable && o.ReadLevel != ReadLevelStale:
		return optionErrorf("--read-level is %q; it can be linearizable or stale", o.ReadLevel)
	}
	o.Conns = cmp.Or(o.Conns, loadgen.DefaultConns(o.Clients))
	switch o.Members {
	case "":
		o.Members = MembersLeader
	case MembersLeader, MembersFollowers, MembersAll:
	default:
		return optionErrorf("--members is %q; it can be leader, followers or all", o.Members)
	}
	return nil
}

// readHeader returns a request header with the configured read level.
func (o *Options) readHeader() *metasrvpb.RequestHeader {
	if o.ReadLevel == ReadLevelStale {
		return &metasrvpb.RequestHeader{ReadLevel: metasrvpb.ReadLevel_READ_LEVEL_STALE}
	}
	return &metasrvpb.RequestHeader{ReadLevel: metasrvpb.ReadLevel_READ_LEVEL_LINEARIZABLE}
}

// reportSettings returns the options to include in the benchmark report.
func (o *Options) reportSettings() map[string]any {
	s := map[string]any{"clients": o.Clients, "conns": o.Conns, "members": o.Members}
	if o.Rate > 0 {
		s["rate"] = o.Rate
	}
	if o.ReadLevel != "" {
		s["read_level"] = o.ReadLevel
	}
	return s
}
