package kithistory

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"time"

	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/internal/devtools/disputed"
	"github.com/metasrv/metasrv/internal/devtools/keyhistory"
	"github.com/metasrv/metasrv/internal/devtools/kitcluster"
	"github.com/metasrv/metasrv/internal/loadgen"
)

const (
	// Clients compete for a few hot keys, with all kinds of operations.
	hotClients, hotKeys = 12, 8
	// Cold keys have large values, so that engines flush and logs are compacted. They are read
	// before each put, so that no put hides a lost write.
	coldClients, coldKeys, coldValueBytes = 2, 400, 32 << 10

	maxPause     = 30 * time.Millisecond
	maxQueryTime = time.Second
	// maxRecordedBytes is the longest value that the history has in full.
	maxRecordedBytes = 32
)

// frontend is a client with its own connections and routes.
type frontend struct {
	id      int
	db      *replicated.Client
	history *keyhistory.History
	random  *rand.Rand
	// With disputes, two thirds of the values are disputed, and cold values are small.
	disputes bool
}

// run sends requests until ctx is done.
func (f *frontend) run(ctx context.Context) {
	pause := maxPause
	if f.disputes {
		pause *= 3 // several clusters share the machine
	}
	for n := 0; loadgen.Sleep(ctx, time.Duration(f.random.Int64N(int64(pause)))); n++ {
		unique := fmt.Sprint(f.id, "-", n)
		if f.disputes && n%3 > 0 {
			unique = disputed.Value(unique, uint32(n%3))
		}
		if f.id < hotClients {
			f.useHotKey(ctx, unique)
		} else {
			f.useColdKey(ctx, unique)
		}
	}
}

func (f *frontend) useHotKey(ctx context.Context, unique string) {
	// Some clients give up early, and others retry through a whole failover.
	ctx, cancel := context.WithTimeout(ctx, 300*time.Millisecond<<(f.id%6))
	defer cancel()
	key := f.history.KeyOf(f.random.IntN(hotKeys))
	switch draw := f.random.IntN(10); {
	case draw < 1:
		f.write(ctx, key, keyhistory.Operation{Kind: keyhistory.Delete})
	case draw < 3:
		f.write(ctx, key, keyhistory.Operation{Kind: keyhistory.Put, Value: unique})
	case draw < 6 && *withCompareAndSet:
		if old, err := f.read(ctx, key); err == nil {
			f.write(ctx, key, keyhistory.Operation{Kind: keyhistory.CompareAndSet, Old: old, Value: unique})
		}
	default:
		f.read(ctx, key)
	}
}

func (f *frontend) coldKey() string { return f.history.KeyOf(hotKeys + f.random.IntN(coldKeys)) }

func (f *frontend) useColdKey(ctx context.Context, unique string) error {
	key := f.coldKey()
	value := []byte(unique)
	for !f.disputes && len(value) < coldValueBytes {
		value = append(value, byte(f.random.Uint32()))
	}
	if _, err := f.read(ctx, key); err != nil {
		return err
	}
	return f.write(ctx, key, keyhistory.Operation{Kind: keyhistory.Put, Value: string(value)})
}

// readSlowly sends slow queries for hot keys until ctx is done, and abandons half of them. It
// returns the numbers of those that have succeeded, and of those that it has abandoned.
func (f *frontend) readSlowly(ctx context.Context, pause time.Duration) (succeeded, abandoned int) {
	for n := 0; loadgen.Sleep(ctx, pause); n++ {
		delay := maxQueryTime/4 + time.Duration(f.random.Int64N(int64(maxQueryTime*3/4)))
		timeout := 10 * time.Second
		if n%2 == 1 {
			timeout = delay / 2
		}
		limited, cancel := context.WithTimeout(ctx, timeout)
		_, err := f.query(limited, f.history.KeyOf(f.random.IntN(hotKeys)), "sleep "+delay.String())
		cancel()
		if err == nil {
			succeeded++
		} else if timeout < delay {
			abandoned++
		}
	}
	return succeeded, abandoned
}

func (f *frontend) read(ctx context.Context, key string) (string, error) {
	return f.query(ctx, key, "")
}

func (f *frontend) query(ctx context.Context, key, query string) (string, error) {
	began := f.history.Tick()
	value, err := f.db.Read(ctx, kitcluster.Table, key, []byte(query))
	if result := outcomeOf(err); result != keyhistory.Unknown {
		f.history.Record(f.id, key, began, keyhistory.Operation{Kind: keyhistory.Get, Value: shorten(string(value)), Outcome: result})
	}
	return string(value), err
}

func (f *frontend) write(ctx context.Context, key string, op keyhistory.Operation) error {
	request := op.Value
	if op.Kind == keyhistory.CompareAndSet {
		request = "\xff" + op.Old + "\xff" + op.Value
	}
	var dataVersion uint32
	if f.disputes && disputed.IsDisputed(op.Value) && f.id%4 == 1 {
		dataVersion = 2 // ErrDataVersion must leave no effect, either
	}
	f.history.WrittenBytes.Add(int64(len(key) + len(request)))
	began := f.history.Tick()
	_, err := f.db.WriteWithVersion(ctx, kitcluster.Table, key, []byte(request), dataVersion)
	op.Value, op.Outcome = shorten(op.Value), outcomeOf(err)
	f.history.Record(f.id, key, began, op)
	return err
}

func outcomeOf(err error) keyhistory.Outcome {
	switch {
	case err == nil:
		return keyhistory.Succeeded
	case errors.Is(err, replicated.ErrRefused), errors.Is(err, replicated.ErrDataVersion):
		return keyhistory.Refused
	}
	return keyhistory.Unknown
}

// shorten replaces a large value by its checksum.
func shorten(value string) string {
	if len(value) <= maxRecordedBytes {
		return value
	}
	return fmt.Sprintf("%d bytes with CRC %08x", len(value), crc32.ChecksumIEEE([]byte(value)))
}
