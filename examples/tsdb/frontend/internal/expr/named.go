package expr

import (
	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
)

// Named is an output of a plan node. The engine's alias loses its id when its child is rewritten,
// and is then looked up by name.
type Named struct{ *expression.Alias }

// NewNamed gives e a name and an id.
func NewNamed(name string, id sql.ColumnId, e sql.Expression) Named {
	return Named{expression.NewAlias(name, e).WithId(id).(*expression.Alias)}
}

// WithChildren implements sql.Expression.
func (n Named) WithChildren(children ...sql.Expression) (sql.Expression, error) {
	return NewNamed(n.Name(), n.Id(), children[0]), nil
}
