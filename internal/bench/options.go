package bench

import (
	"fmt"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Options are the options that all measurements have.
type Options struct {
	// Clients is the number of requests that are in progress at the same time.
	Clients int
	// Conns is the number of connections to a member. 0 means a number that fits Clients.
	Conns int
	// Duration is the measured time, and Warmup is the time of load before it. A measurement also
	// ends after Count requests, unless Count is 0.
	Duration, Warmup time.Duration
	Count            uint64
	// Rate is the number of requests per second of all clients. 0 means as many as possible.
	Rate float64
	// Timeout limits the wait for a response. After that, the members are searched again.
	Timeout time.Duration
	// Yes allows load on a cluster that is in use, and the removal of keys that were there before.
	Yes bool
	// Keep leaves the written data in the cluster.
	Keep bool
	// Members says which members get the requests. "" means MembersLeader.
	Members string
	// ReadLevel is the level of the measured reads. It is empty if nothing is read.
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
	Linearizable = "linearizable"
	Stale        = "stale"
)

// OptionError says that an option is wrong, or that the cluster must not be measured with these
// options. The message names the flag of metactl.
type OptionError struct{ message string }

func (e *OptionError) Error() string { return e.message }

func optionErrorf(format string, args ...any) error {
	return &OptionError{fmt.Sprintf(format, args...)}
}

// complete checks the options, and sets those that have a default.
func (o *Options) complete() error {
	switch {
	case o.Clients < 1:
		return optionErrorf("--clients is %d; it must be at least 1", o.Clients)
	case o.Conns < 0:
		return optionErrorf("--conns is %d; it can't be negative", o.Conns)
	case o.Duration < 0 || o.Duration == 0 && o.Count == 0:
		return optionErrorf("--duration is %v; it must be above zero", o.Duration)
	case o.Warmup < 0 || o.Rate < 0:
		return optionErrorf("--warmup and --rate can't be negative")
	case o.ReadLevel != "" && o.ReadLevel != Linearizable && o.ReadLevel != Stale:
		return optionErrorf("--read-level is %q; it can be linearizable or stale", o.ReadLevel)
	}
	if o.Conns == 0 {
		o.Conns = loadgen.DefaultConns(o.Clients)
	}
	switch o.Members {
	case "":
		o.Members = MembersLeader
	case MembersLeader, MembersFollowers, MembersAll:
	default:
		return optionErrorf("--members is %q; it can be leader, followers or all", o.Members)
	}
	return nil
}

// readHeader returns the header of the reads that are measured.
func (o *Options) readHeader() *metasrvpb.RequestHeader {
	if o.ReadLevel == Stale {
		return &metasrvpb.RequestHeader{ReadLevel: metasrvpb.ReadLevel_READ_LEVEL_STALE}
	}
	return &metasrvpb.RequestHeader{ReadLevel: metasrvpb.ReadLevel_READ_LEVEL_LINEARIZABLE}
}

// settings returns the options for the report.
func (o *Options) settings() map[string]any {
	s := map[string]any{"clients": o.Clients, "conns": o.Conns, "members": o.Members}
	if o.Rate > 0 {
		s["rate"] = o.Rate
	}
	if o.ReadLevel != "" {
		s["read_level"] = o.ReadLevel
	}
	return s
}
