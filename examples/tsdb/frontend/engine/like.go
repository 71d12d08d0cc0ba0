package engine

import (
	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/types"
)

// disableLikeOptimization gives LIKE an explicit escape character, which disables a faulty
// go-mysql-server optimization. That optimization turns s LIKE 'a%' into s >= 'a' AND s <= 'aÿ',
// and so misses strings whose second character is above ÿ.
func disableLikeOptimization(e sql.Expression) (sql.Expression, error) {
	like, ok := e.(*expression.Like)
	if !ok || like.Escape != nil {
		return nil, nil
	}
	return expression.NewLike(like.LeftChild, like.RightChild, expression.NewLiteral(`\`, types.LongText)), nil
}
