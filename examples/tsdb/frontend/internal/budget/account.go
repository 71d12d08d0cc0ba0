package budget

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/vitess/go/mysql"
)

const (
	// step is how many bytes a statement may produce between two measurements. So smaller
	// statements are never refused.
	step = 1 << 20
	// admissionTimeout is how long a large statement waits for other large statements.
	admissionTimeout = 10 * time.Second
	admissionPoll    = 10 * time.Millisecond
	// minKeptBytes is what each connection may keep, whatever the other connections keep.
	minKeptBytes = 256 << 10
)

// Account is a connection's use of a Budget.
type Account struct {
	budget *Budget
	// produced counts the bytes of the current statement.
	produced atomic.Int64
	// unsent and items estimate the bytes, and the rows and values, since the last call of Sent.
	unsent, items atomic.Int64
	reserved      atomic.Int64
	kept          map[string]int64
	keptBytes     int64
}

// Open returns the account for a new connection. The caller must call Reset at the end.
func (b *Budget) Open() *Account { return &Account{budget: b, kept: map[string]int64{}} }

// Session is an SQL session with an account. Other sessions have no limit.
type Session interface{ Account() *Account }

func accountOf(ctx context.Context) *Account {
	if c, ok := ctx.(*sql.Context); ok && c != nil {
		if s, ok := c.Session.(Session); ok {
			return s.Account()
		}
	}
	return nil
}

// Use reports that the statement of ctx has produced bytes. It returns an error if the statement
// must end, because memory is short or ctx is done.
func Use(ctx context.Context, bytes int64) error {
	a := accountOf(ctx)
	if a == nil || a.produced.Add(bytes)%step >= bytes {
		return nil
	}
	a.unsent.Add(max(step, bytes))
	a.items.Add(step / bytes)
	return cmp.Or(ctx.Err(), a.check(bytes, false))
}

// Reserve calls Account.Reserve for the statement of ctx.
func Reserve(ctx context.Context, bytes int64) error {
	if bytes >= step {
		if a := accountOf(ctx); a != nil {
			return a.Reserve(bytes)
		}
	}
	return nil
}

// Reserve precedes work that allocates bytes without a call of Use. It returns an error if they
// don't fit. The largest reservation counts against other statements until Release.
func (a *Account) Reserve(bytes int64) error {
	if bytes < step {
		return nil
	}
	if bytes > a.budget.limit() {
		return a.budget.exhausted()
	}
	return a.check(bytes, true)
}

// Admit is Reserve for a statement that has not begun. Large statements wait in a queue.
func (a *Account) Admit(bytes int64) error {
	a.Release()
	if b := a.budget; bytes >= step && bytes > b.limit()/16 && bytes <= b.limit() {
		deadline := time.Now().Add(admissionTimeout)
		b.admitting.Lock()
		defer b.admitting.Unlock()
		for b.reserved.Load() > max(b.limit()/16, b.limit()/2-bytes) && time.Now().Before(deadline) {
			time.Sleep(admissionPoll)
		}
	}
	return a.Reserve(bytes)
}

func (a *Account) setReserved(bytes int64) { a.budget.reserved.Add(bytes - a.reserved.Swap(bytes)) }

// Sent reports that rows have left. A statement that streams its result counts as small.
func (a *Account) Sent() {
	a.unsent.Store(0)
	a.items.Store(0)
}

// Release ends the current statement.
func (a *Account) Release() {
	a.setReserved(0)
	a.produced.Store(0)
	a.Sent()
}

// Keep sets the size of something that outlasts its statement. 0 removes it. All connections
// together may keep a quarter of the budget.
func (a *Account) Keep(name string, bytes int64) error {
	more := bytes - a.kept[name]
	if more > 0 && a.keptBytes+more > minKeptBytes && a.budget.kept.Load()+more > a.budget.limit()/4 {
		return mysql.NewSQLError(mysql.EROutOfMemory, "HY001",
			"user variables and prepared statements may have a quarter of --max-sql-memory: set variables to NULL, or close statements")
	}
	a.budget.kept.Add(more)
	a.keptBytes += more
	if a.kept[name] = bytes; bytes == 0 {
		delete(a.kept, name)
	}
	return nil
}

// Reset frees all that the connection has reserved or kept.
func (a *Account) Reset() {
	a.Release()
	a.budget.kept.Add(-a.keptBytes)
	a.kept, a.keptBytes = map[string]int64{}, 0
}
