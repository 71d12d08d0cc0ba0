package kv

import (
	"github.com/metasrv/metasrv"
)

// Limits on requests. Key and value lengths are in bytes.
const (
	MaxKeyLength   = 4 << 10
	MaxValueLength = 1 << 20
	// MaxTxnOps is the maximum number of comparisons in a transaction, and of operations in each of
	// its two branches.
	MaxTxnOps = 128
	// MaxBatch is the maximum number of keys in a batch.
	MaxBatch = 16 << 10
	// MaxResultBytes is the maximum total size of the keys and values that a command returns. The
	// limit exists because results are kept in the replicated state until the client acknowledges
	// them.
	MaxResultBytes = 4 << 20
)

// Validate returns ErrInvalidArgument, naming the offending field, if r is invalid.
func (r Range) Validate() error {
	if len(r.End) == 0 {
		return ValidateKey("key", r.Key)
	}
	if len(r.Key) > MaxKeyLength {
		return tooLongError("key", len(r.Key), MaxKeyLength)
	}
	if len(r.End) > MaxKeyLength {
		return tooLongError("range_end", len(r.End), MaxKeyLength)
	}
	return nil
}

// ValidateKey returns ErrInvalidArgument for the given request field unless the key has 1 to
// MaxKeyLength bytes.
func ValidateKey(field string, key []byte) error {
	if len(key) == 0 {
		return metasrv.InvalidArgument(field, "is empty")
	}
	if len(key) > MaxKeyLength {
		return tooLongError(field, len(key), MaxKeyLength)
	}
	return nil
}

// ValidateValue returns ErrInvalidArgument for the given request field if the value has more than
// MaxValueLength bytes.
func ValidateValue(field string, value []byte) error {
	if len(value) > MaxValueLength {
		return tooLongError(field, len(value), MaxValueLength)
	}
	return nil
}

// ValidatePair returns ErrInvalidArgument if the key or the value is invalid.
func ValidatePair(key, value []byte) error {
	if err := ValidateKey("key", key); err != nil {
		return err
	}
	return ValidateValue("value", value)
}

func tooLongError(field string, length, limit int) error {
	return metasrv.InvalidArgument(field, "has %d bytes, at most %d are allowed", length, limit)
}

func tooManyEntriesError(field string, n, limit int) error {
	return metasrv.InvalidArgument(field, "has %d entries, at most %d are allowed", n, limit)
}
