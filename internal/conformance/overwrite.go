package conformance

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	// retryPeriod is how long after its first attempt a write may be retried.
	retryPeriod = 30 * time.Second
	// largeValueBytes is the size of the values that grow the log.
	largeValueBytes = 128 << 10
)

// write is a write that keeps its id in all attempts.
type write struct {
	key, id, value []byte
	began          time.Time
}

// newWrite returns a write to key, whose id and value follow from the unique number.
func newWrite(key []byte, number int) write {
	return write{key: key, id: fmt.Append(nil, "write-", number), value: valueOf(number), began: time.Now()}
}

func (w write) mayRetry() bool { return time.Since(w.began) < retryPeriod }

// attempt sends w once.
func (w write) attempt(ctx context.Context, to target, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := to.Write(ctx, &datanodepb.WriteRequest{Route: to.route, Key: w.key, Value: w.value, WriteId: w.id})
	return err
}

// register is a key that is written many times.
type register struct {
	t   *table
	key []byte
	// value is the last acknowledged value.
	value []byte
}

// newRegister writes a new key.
func (t *table) newRegister() *register {
	t.keys++
	r := &register{t: t, key: keyOf(t.keys)}
	r.overwrite()
	return r
}

func (r *register) nextWrite() write {
	r.t.keys++
	return newWrite(r.key, r.t.keys)
}

// put retries w until the current leader acknowledges it.
func (r *register) put(w write) {
	r.t.await(API, fmt.Sprintf("the leader acknowledges a write of %d bytes to %s", len(w.value), w.key), func(all []target) error {
		return w.attempt(r.t.c.ctx, all[0], attemptTimeout)
	})
	r.value = w.value
}

// overwrite writes a new value, and returns that write.
func (r *register) overwrite() write {
	w := r.nextWrite()
	r.put(w)
	return w
}

// growLog writes Config.LogMiB of random digits. The state stays small, so a log that is compacted
// in proportion to the state is compacted too.
func (r *register) growLog() {
	digits := rand.New(rand.NewPCG(1, 1))
	for range r.t.c.LogMiB * (1 << 20 / largeValueBytes) {
		r.putLarge(digits)
	}
}

func (r *register) putLarge(digits *rand.Rand) {
	w := r.nextWrite()
	for len(w.value) < largeValueBytes {
		w.value = append(w.value, '0'+byte(digits.IntN(10)))
	}
	r.put(w)
}

func (r *register) read(rule Rule) (value []byte) {
	r.t.await(rule, "the leader serves reads", func(all []target) (err error) {
		value, err = all[0].read(r.t.c.ctx, r.key, attemptTimeout)
		return err
	})
	return value
}

// verify breaks rule unless the current leader has the last value.
func (r *register) verify(rule Rule, when string) {
	if got := r.read(rule); string(got) != string(r.value) {
		r.t.c.must(rule.broken("%s, the leader returned %.40q for %s, but the last write was %.40q", when, got, r.key, r.value))
	}
}

// verifyRetry repeats a write that was overwritten since. The retry must change nothing.
func (r *register) verifyRetry(w write, when string) {
	r.t.await(API, "the leader acknowledges a retry", func(all []target) error {
		if !w.mayRetry() {
			r.t.c.remark = fmt.Sprintf("not checked: a retry %s, because none was acknowledged within %s of the write", when, retryPeriod)
			return nil
		}
		return w.attempt(r.t.c.ctx, all[0], attemptTimeout)
	})
	r.verify(API, fmt.Sprintf("%s, and after a retry of the earlier write of %q with its write_id", when, w.value))
}

// acrossLeaders calls check three times. Its function change does nothing, hands the region over,
// or restarts all nodes.
func (t *table) acrossLeaders(check func(change func(), when string)) {
	check(func() {}, "without a fault")
	check(func() { t.verifyOn(CatchUp, t.inSync(3)[1].node) }, "after a handover")
	check(t.c.restartAll, "after a restart")
}

func checkOverwrite(c *cluster) {
	t := c.createDefaultTable("t")
	r := t.newRegister()
	t.acrossLeaders(func(change func(), when string) {
		r.overwrite()
		change()
		r.verify(API, when)
	})
}

func checkRetry(c *cluster) {
	t := c.createDefaultTable("t")
	r := t.newRegister()
	t.acrossLeaders(func(change func(), when string) {
		earlier := r.overwrite()
		r.overwrite()
		change()
		r.verify(API, when)
		r.verifyRetry(earlier, when)
	})
}
