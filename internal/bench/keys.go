package bench

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/loadgen"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// KeySpace defines the keys and the value size of a key-value benchmark.
type KeySpace struct {
	// Prefix is the common prefix of all keys.
	Prefix string
	// Keys is the number of different keys.
	Keys uint64
	// ValueSize is the size of a value in bytes.
	ValueSize int
}

func (k *KeySpace) validate() error {
	switch {
	case k.Prefix == "":
		return optionErrorf("--prefix is empty; without a prefix, the measurement could overwrite other keys")
	case k.Keys == 0:
		return optionErrorf("--keys is 0; at least one is needed")
	case k.ValueSize < 1 || k.ValueSize > 1<<20:
		return optionErrorf("--value-size is %d; it can be 1 to %d bytes", k.ValueSize, 1<<20)
	}
	return nil
}

func (k *KeySpace) keyGenerator() loadgen.KeyGenerator {
	return loadgen.NewKeyGenerator(k.Prefix, k.Keys)
}

func (k *KeySpace) reportSettings() map[string]any {
	return map[string]any{"keys": k.Keys, "value_size": k.ValueSize, "prefix": k.Prefix}
}

// describeWrites returns a notice of what the benchmark writes, and whether it cleans up
// afterwards.
func (k *KeySpace) describeWrites(o *Options) string {
	end := "and deletes all keys under that prefix afterwards"
	if o.Keep {
		end = "and keeps them"
	}
	return fmt.Sprintf("Writes up to %d keys %q… with values of %d bytes, %s.", k.Keys, k.Prefix, k.ValueSize, end)
}

// checkOverwrite returns an error if keys already exist under the prefix, unless o.Confirmed is
// set.
func (k *KeySpace) checkOverwrite(ctx context.Context, c *client.Client, o *Options) error {
	if o.Confirmed {
		return nil
	}
	resp, err := c.Store().Range(ctx, &metasrvpb.RangeRequest{
		Key: []byte(k.Prefix), RangeEnd: prefixEnd([]byte(k.Prefix)), Limit: 1, KeysOnly: true,
	})
	if err != nil {
		return err
	}
	if len(resp.GetKvs()) > 0 {
		return optionErrorf("the measurement would overwrite and delete keys under the prefix %q, such as %q. "+
			"Choose another --prefix, or add --yes", k.Prefix, resp.GetKvs()[0].GetKey())
	}
	return nil
}

// writeAll writes every key once.
func (k *KeySpace) writeAll(ctx context.Context, c *client.Client, o *Options) error {
	if err := k.checkOverwrite(ctx, c, o); err != nil {
		return err
	}
	const writers = 64
	g, ctx := errgroup.WithContext(ctx)
	names := k.keyGenerator()
	for w := range uint64(writers) {
		g.Go(func() error {
			value := loadgen.RandomValue(k.ValueSize)
			for n := w; n < k.Keys; n += writers {
				if _, err := c.Store().Put(ctx, &metasrvpb.PutRequest{Key: names.Append(nil, n), Value: value}); err != nil {
					return fmt.Errorf("write key %d of %d: %w", n, k.Keys, err)
				}
			}
			return nil
		})
	}
	return g.Wait()
}

// deleteBatchSize limits the keys per DeleteRange during cleanup, so that one large delete doesn't
// stall other writes.
const deleteBatchSize = 2000

// deleteKeys deletes the benchmark's keys, unless o.Keep is set. It returns a description of any
// data left behind.
func (k *KeySpace) deleteKeys(ctx context.Context, c *client.Client, o *Options) ([]string, error) {
	left := []string{fmt.Sprintf("keys under %q", k.Prefix)}
	if o.Keep {
		return left, nil
	}
	names := k.keyGenerator()
	for n := uint64(0); n < k.Keys; n += deleteBatchSize {
		_, err := c.Store().DeleteRange(ctx, &metasrvpb.DeleteRangeRequest{
			Key: names.Append(nil, n), RangeEnd: append(names.Append(nil, min(n+deleteBatchSize, k.Keys)-1), 0),
		})
		if err != nil {
			return left, err
		}
	}
	return nil, nil
}

// prefixEnd returns the exclusive range end for all keys with the given prefix.
func prefixEnd(prefix []byte) []byte {
	end := append([]byte(nil), prefix...)
	for i := len(end) - 1; i >= 0; i-- {
		if end[i]++; end[i] != 0 {
			return end[:i+1]
		}
	}
	return []byte{0}
}
