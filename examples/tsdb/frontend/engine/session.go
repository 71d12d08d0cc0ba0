package engine

import (
	"context"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/vitess/go/mysql"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/budget"
)

// session is a connection's SQL session. Every statement commits immediately. COMMIT and
// autocommit=0 are accepted as no-ops, because many client libraries send them. ROLLBACK fails only
// if it would have to undo a write.
type session struct {
	*sql.BaseSession
	account *budget.Account
	// wroteSinceCommit means that rows were written with autocommit off since the last COMMIT.
	wroteSinceCommit bool
	// inserter collects the rows of the current statement, or is nil.
	inserter *inserter
}

var _ sql.TransactionSession = (*session)(nil)

func newSession(_ context.Context, conn *mysql.Conn, addr string) (sql.Session, error) {
	client := sql.Client{Address: conn.RemoteAddr().String(), User: conn.User, Capabilities: conn.Capabilities}
	return &session{BaseSession: sql.NewBaseSessionWithClientServer(addr, client, conn.ConnectionID), account: gateOf(conn).account}, nil
}

// Account implements budget.Session.
func (s *session) Account() *budget.Account { return s.account }

// variableBytes is the size of a user variable without its name and its value.
const variableBytes = 200

// SetUserVariable implements sql.Session.
func (s *session) SetUserVariable(ctx *sql.Context, name string, value any, t sql.Type) error {
	if err := s.account.Keep("@"+strings.ToLower(name), variableBytes+budget.RowSize(sql.Row{name, value})); err != nil {
		return err
	}
	return s.BaseSession.SetUserVariable(ctx, name, value, t)
}

// initialStatusFlags returns the status of a new session. Clients such as PyMySQL send SET
// autocommit only if the status differs from their own setting.
func initialStatusFlags() uint16 {
	if _, autocommit, _ := sql.SystemVariables.GetGlobal(sql.AutoCommitSessionVar); autocommit == int8(0) {
		return 0
	}
	return mysql.ServerStatusAutocommit
}

// markSessionWritten records in the session that rows were written, so that a later ROLLBACK can
// report that it can't undo them.
func markSessionWritten(ctx *sql.Context) {
	if autocommit, err := plan.IsSessionAutocommit(ctx); err == nil && autocommit {
		return
	}
	if s, ok := ctx.Session.(*session); ok {
		s.wroteSinceCommit = true
	}
}

// transaction is a no-op sql.Transaction, which go-mysql-server requires.
type transaction struct{}

// String implements sql.Transaction.
func (transaction) String() string { return "none" }

// IsReadOnly implements sql.Transaction.
func (transaction) IsReadOnly() bool { return false }

// StartTransaction implements sql.TransactionSession. The engine calls it before each statement.
func (s *session) StartTransaction(*sql.Context, sql.TransactionCharacteristic) (sql.Transaction, error) {
	return transaction{}, nil
}

// CommitTransaction implements sql.TransactionSession. The engine calls it after each statement,
// unless autocommit is 0.
func (s *session) CommitTransaction(*sql.Context, sql.Transaction) error {
	s.wroteSinceCommit = false
	return nil
}

// Rollback implements sql.TransactionSession. It reports each write only once, so that a pool can
// reuse the connection.
func (s *session) Rollback(*sql.Context, sql.Transaction) error {
	if !s.wroteSinceCommit {
		return nil
	}
	s.wroteSinceCommit = false
	return notSupported("ROLLBACK can't take back what was written: each statement is acknowledged by itself, also with autocommit=0")
}

// CreateSavepoint implements sql.TransactionSession.
func (s *session) CreateSavepoint(*sql.Context, sql.Transaction, string) error {
	return errSavepointUnsupported
}

// RollbackToSavepoint implements sql.TransactionSession.
func (s *session) RollbackToSavepoint(*sql.Context, sql.Transaction, string) error {
	return errSavepointUnsupported
}

// ReleaseSavepoint implements sql.TransactionSession.
func (s *session) ReleaseSavepoint(*sql.Context, sql.Transaction, string) error {
	return errSavepointUnsupported
}

var errSavepointUnsupported = notSupported("savepoints are not supported")
