package logstore

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"
)

// castagnoli is the CRC32C table for entry checksums. A checksum is stored in raft.Log.Extensions:
// a version byte (1), then the CRC32C of index, term, type and data. It is added on write and
// stripped on read, so it is never replicated.

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

const (
	checksumVersion = 1
	checksumBytes   = 1 + crc32.Size
)

// withChecksums returns copies of entries with their checksums.
func withChecksums(logs []*raft.Log) []*raft.Log {
	copies := make([]raft.Log, len(logs))
	checks := make([]byte, len(logs)*checksumBytes)
	out := make([]*raft.Log, len(logs))
	for i, log := range logs {
		copies[i] = *log
		check := checks[i*checksumBytes : (i+1)*checksumBytes : (i+1)*checksumBytes]
		check[0] = checksumVersion
		binary.BigEndian.PutUint32(check[1:], entryChecksum(log))
		copies[i].Extensions = check
		out[i] = &copies[i]
	}
	return out
}

func entryChecksum(log *raft.Log) uint32 {
	var head [17]byte
	binary.BigEndian.PutUint64(head[0:], log.Index)
	binary.BigEndian.PutUint64(head[8:], log.Term)
	head[16] = byte(log.Type)
	return crc32.Update(crc32.Checksum(head[:], castagnoli), castagnoli, log.Data)
}

// stripChecksum verifies and removes the checksum of log. A missing checksum, as in entries from
// older releases, is only an error if required is set.
func stripChecksum(log *raft.Log, index uint64, required bool) error {
	check := log.Extensions
	log.Extensions = nil
	switch {
	case log.Index != index:
		return fmt.Errorf("the record of entry %d belongs to entry %d", index, log.Index)
	case len(check) == 0 && !required:
		return nil
	case len(check) != checksumBytes || check[0] != checksumVersion:
		return fmt.Errorf("the record of entry %d has no checksum", index)
	}
	if want, got := binary.BigEndian.Uint32(check[1:]), entryChecksum(log); got != want {
		return fmt.Errorf("entry %d has the checksum %08x, but must have %08x", index, got, want)
	}
	return nil
}

// valueWithChecksum returns value followed by a CRC32C of key and value, for raft's stable store.
func valueWithChecksum(key, value []byte) []byte {
	out := append(make([]byte, 0, len(value)+crc32.Size), value...)
	return binary.BigEndian.AppendUint32(out, valueChecksum(key, value))
}

func valueChecksum(key, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value)
}

// stripValueChecksum returns a value without its checksum. It returns false if the checksum is
// wrong.
func stripValueChecksum(key, stored []byte) ([]byte, bool) {
	n := len(stored) - crc32.Size
	if n < 0 {
		return nil, false
	}
	value := stored[:n:n]
	return value, binary.BigEndian.Uint32(stored[n:]) == valueChecksum(key, value)
}
