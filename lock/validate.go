package lock

import (
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// Limits on holders (lock sessions) and claims. Changing a limit requires a new command version,
// because all members must compute the same result for a command.
const (
	MinTTL = 500 * time.Millisecond
	MaxTTL = 24 * time.Hour
	// MaxNameBytes is the size limit for the names of locks, elections and holders.
	MaxNameBytes = 1 << 10
	// MaxValueBytes is the size limit for the value that an election candidate publishes.
	MaxValueBytes = 64 << 10

	maxHolders            = 100_000
	maxClaimsPerName      = 10_000 // per lock or election
	maxClaimsPerHolder    = 10_000
	maxExpiriesPerCommand = 256
)

// ValidateTTL returns ErrInvalidArgument unless ms milliseconds is between MinTTL and MaxTTL.
func ValidateTTL(ms uint64) error {
	if ms < uint64(MinTTL.Milliseconds()) || ms > uint64(MaxTTL.Milliseconds()) {
		return metasrv.InvalidArgument("ttl_ms", "is %d, but must be %d to %d", ms, MinTTL.Milliseconds(), MaxTTL.Milliseconds())
	}
	return nil
}

// ValidateName returns ErrInvalidArgument if the name of a lock or an election is invalid.
func ValidateName(name []byte) error {
	switch {
	case len(name) == 0:
		return metasrv.InvalidArgument("name", "is empty")
	case len(name) > MaxNameBytes:
		return metasrv.InvalidArgument("name", "has %d bytes, at most %d are allowed", len(name), MaxNameBytes)
	}
	return nil
}

func validateHolderName(name string) error {
	if len(name) > MaxNameBytes {
		return metasrv.InvalidArgument("holder_name", "has %d bytes, at most %d are allowed", len(name), MaxNameBytes)
	}
	return nil
}

func validateValue(value []byte) error {
	if len(value) > MaxValueBytes {
		return metasrv.InvalidArgument("value", "has %d bytes, at most %d are allowed", len(value), MaxValueBytes)
	}
	return nil
}

func validateKind(kind storagepb.ClaimKind) error {
	if prefixByKind[kind] == "" {
		return metasrv.InvalidArgument("kind", "%s is not a kind of claim", kind)
	}
	return nil
}
