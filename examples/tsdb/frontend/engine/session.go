package engine

import (
	"context"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/vitess/go/mysql"
)

// session is a connection's SQL session. Every statement commits immediately. COMMIT and
// autocommit=0 are accepted as no-ops, because many client libraries send them. ROLLBACK fails only
// if it would have to undo a write.
type session struct {
	*sql.BaseSession
	// wroteSinceCommit means that statements have written rows since the last COMMIT.
	wroteSinceCommit bool
}

var _ sql.TransactionSession = (*session)(nil)

func newSession(_ context.Context, conn *mysql.Conn, addr string) (sql.Session, error) {
	client := sql.Client{Address: conn.RemoteAddr().String(), User: conn.User, Capabilities: conn.Capabilities}
	return &session{BaseSession: sql.NewBaseSessionWithClientServer(addr, client, conn.ConnectionID)}, nil
}

// markSessionWritten records in the session that rows were written, so that a later ROLLBACK can
// report that it can't undo them.
func markSessionWritten(ctx *sql.Context) {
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

// Rollback implements sql.TransactionSession. With autocommit, there is nothing to undo.
func (s *session) Rollback(ctx *sql.Context, _ sql.Transaction) error {
	written := s.wroteSinceCommit
	s.wroteSinceCommit = false
	autocommit, err := plan.IsSessionAutocommit(ctx)
	if err != nil || autocommit || !written {
		return err
	}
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
